/** Finds work that would stay outside the transaction, and refuses it. This package is not API. */
package dev.triumvir.spring.internal.guard;
