/**
 * The Quarkus extension. It wraps each data source that has {@code jdbc.transactions=xa}, and provides the bean
 * {@link dev.triumvir.xa.Triumvir}.
 */
package dev.triumvir.quarkus;
