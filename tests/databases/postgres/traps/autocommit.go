// Sends PREPARE TRANSACTION without a sql.Tx: autocommit NUMBER
package main

import (
	"database/sql"
	"log"
	"os"

	_ "github.com/lib/pq"
)

func main() {
	orders, err := sql.Open("postgres", "dbname=orders sslmode=disable")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := orders.Exec("insert into placed_orders values ($1, 'trap')", os.Args[1]); err != nil {
		log.Fatal(err)
	}
	if _, err := orders.Exec("PREPARE TRANSACTION 'trap/go'"); err != nil {
		log.Fatal(err)
	}
}
