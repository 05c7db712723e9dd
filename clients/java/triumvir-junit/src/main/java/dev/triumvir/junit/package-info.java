/** A JUnit extension that runs a Triumvir cluster on this machine. See {@link dev.triumvir.junit.LocalCluster}. */
package dev.triumvir.junit;
