/** XA transactions with a Triumvir cluster as their log. Begin with {@link dev.triumvir.xa.Triumvir}. */
package dev.triumvir.xa;
