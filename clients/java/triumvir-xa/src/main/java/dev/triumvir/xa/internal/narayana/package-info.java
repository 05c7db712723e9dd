/** What the starter and the Quarkus extension need of Narayana. They bring it, and nothing else loads this package. */
package dev.triumvir.xa.internal.narayana;
