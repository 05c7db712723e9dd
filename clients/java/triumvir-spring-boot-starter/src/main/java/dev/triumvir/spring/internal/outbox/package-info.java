/** What the outbox must know about Spring's transactions without JTA. This package is not API. */
package dev.triumvir.spring.internal.outbox;
