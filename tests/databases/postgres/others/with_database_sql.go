// Prepares an order with database/sql: with_database_sql NUMBER FIRST LAST
package main

import (
	"database/sql"
	"log"
	"os"
	"strings"

	_ "github.com/lib/pq"
)

func main() {
	number, first, last := os.Args[1], os.Args[2], os.Args[3]
	orders, err := sql.Open("postgres", "dbname=orders sslmode=disable")
	if err != nil {
		log.Fatal(err)
	}
	tx, err := orders.Begin()
	if err != nil {
		log.Fatal(err)
	}
	insert := "insert into placed_orders values (" + number + ", 'book')"
	for _, statement := range []string{first, insert, last} {
		if _, err := tx.Exec(statement); err != nil {
			log.Fatal(err)
		}
	}
	// The work is prepared, and this only ends the driver's transaction.
	if err := tx.Commit(); err == nil || !strings.Contains(err.Error(), "unexpected transaction status idle") {
		log.Fatal("the manual names another error than ", err)
	}
}
