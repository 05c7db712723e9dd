// Package tuning has what only the module's own tests change.
package tuning

import "time"

// Hedge is how long a new client waits for an answer before it also asks the next replica.
var Hedge = 250 * time.Millisecond

// PoolTimeout is how long a transaction that has a connection waits for another one at least. It waits at most twice
// as long.
var PoolTimeout = 2500 * time.Millisecond
