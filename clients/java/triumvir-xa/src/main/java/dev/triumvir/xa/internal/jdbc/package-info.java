/** The wrappers and links for databases. This package is not API. */
package dev.triumvir.xa.internal.jdbc;
