/** What commit and recovery need from a connection to any resource. This package is not API. */
package dev.triumvir.xa.internal.link;
