// This module requires nothing, so it raises no version in an application. An application that imports triumvirpgx or
// triumvirgorm has pgx or GORM already. Here, go.work supplies those of the tests. Do not run `go mod tidy` here.
module triumvir.dev/triumvir

go 1.27
