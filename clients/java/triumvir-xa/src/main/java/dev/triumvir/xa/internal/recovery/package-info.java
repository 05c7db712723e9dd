/** Finishes the branches that any instance has left prepared. This package is not API. */
package dev.triumvir.xa.internal.recovery;
