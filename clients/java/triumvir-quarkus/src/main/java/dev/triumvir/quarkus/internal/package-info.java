/** What the extension's build steps connect to the application. It is no API. */
package dev.triumvir.quarkus.internal;
