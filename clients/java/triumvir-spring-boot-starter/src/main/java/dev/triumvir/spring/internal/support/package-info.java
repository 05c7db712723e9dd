/** Settings, Narayana and the versions of Boot, for all other packages. This package is not API. */
package dev.triumvir.spring.internal.support;
