/** Processes, ports and directories of tests. These classes are no API: they may change in any release. */
package dev.triumvir.junit.internal;
