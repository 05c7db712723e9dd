package triumvir

// Released programs may write an Outbox without keys, so it can get no further field. Only in this package does go vet
// accept such a literal.
var _ = Outbox{true, nil}
