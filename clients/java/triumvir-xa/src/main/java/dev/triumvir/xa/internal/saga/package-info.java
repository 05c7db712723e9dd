/** The threads, claims and leases of the workers of a saga. This package is not API. */
package dev.triumvir.xa.internal.saga;
