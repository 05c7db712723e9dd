// Package generated has the inputs of sqlc and ent for the table t, and below it their output.
package generated

//go:generate go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.30.0 generate
//go:generate go tool ent generate --feature sql/execquery ./ent/schema
