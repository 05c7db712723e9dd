/** The client of the cluster, with its HTTP, TLS and JSON. This package is not API. */
package dev.triumvir.xa.internal.cluster;
