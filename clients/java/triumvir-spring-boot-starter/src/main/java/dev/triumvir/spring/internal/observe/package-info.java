/** Health, metrics and traces. This package is not API. */
package dev.triumvir.spring.internal.observe;
