/**
 * Rewrites the private fields of beans that hold a pool without XA, so that they get a guard in its place. This form is
 * frozen: an application wraps such a pool, or lists it. This package is not API.
 */
package dev.triumvir.spring.internal.replacement;
