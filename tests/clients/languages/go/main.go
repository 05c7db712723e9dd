// A service that inserts a number in its caller's transaction. Its argument names the participant and its database.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"

	"triumvir.dev/triumvir"
)

func main() {
	name := os.Args[1]
	db := triumvir.Wrap(must(sql.Open("pgx", "dbname="+name)))
	client := must(triumvir.New(triumvir.Config{Databases: map[string]any{name: db}}))
	http.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		err := client.Join(r.Context(), r.Header.Get("Triumvir-Id"), func(ctx context.Context, t *triumvir.Transaction) error {
			_, err := db.ExecContext(ctx, "insert into shared (number) values ($1)", r.URL.Query().Get("number"))
			return err
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	log.Fatal(http.Serve(listener, nil))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
