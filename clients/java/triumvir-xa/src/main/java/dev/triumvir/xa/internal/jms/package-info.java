/** The wrappers and links for JMS brokers. This package is not API. */
package dev.triumvir.xa.internal.jms;
