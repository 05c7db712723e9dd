/**
 * Makes Spring's {@code @Transactional} span data sources, JMS and adapters, with a Triumvir cluster as the log.
 *
 * <p>Set {@code spring.application.name} and {@code triumvir.replicas}. {@link dev.triumvir.spring.TriumvirProperties}
 * has the other settings. Inject {@link dev.triumvir.xa.Triumvir} to add parts for adapters.
 */
package dev.triumvir.spring;
