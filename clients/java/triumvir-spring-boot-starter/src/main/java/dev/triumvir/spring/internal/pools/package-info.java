/** The pools around the data sources and connection factories with XA. This package is not API. */
package dev.triumvir.spring.internal.pools;
