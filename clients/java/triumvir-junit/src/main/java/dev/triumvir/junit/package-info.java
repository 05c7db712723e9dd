/** JUnit extensions: {@link dev.triumvir.junit.TestServer} and {@link dev.triumvir.junit.LocalCluster}. */
package dev.triumvir.junit;
