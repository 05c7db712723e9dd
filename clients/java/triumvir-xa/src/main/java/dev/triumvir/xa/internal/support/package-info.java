/** Logs, threads, proxies and settings, for all other packages. This package is not API. */
package dev.triumvir.xa.internal.support;
