// Package tuning has what only the module's own tests change.
package tuning

import "time"

// Hedge is how long a new client waits for an answer before it also asks the next replica.
var Hedge = 250 * time.Millisecond
