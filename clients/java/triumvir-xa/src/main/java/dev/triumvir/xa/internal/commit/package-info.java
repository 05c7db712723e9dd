/** Transactions, from their first branch to their commit or rollback. This package is not API. */
package dev.triumvir.xa.internal.commit;
