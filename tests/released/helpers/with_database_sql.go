// Places an order in two databases with database/sql:
//
//	go run triumvir.go with_database_sql.go NUMBER ITEM
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"time"

	_ "github.com/lib/pq"
)

// No database sees a deadlock that spans two of them. Only a timeout ends it.
const settings = " sslmode=disable options='-c lock_timeout=5s'"

// Does the work in a transaction and prepares it.
func prepared(ctx context.Context, transaction Transaction, name string, db *sql.DB, work func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if _, err = tx.ExecContext(ctx, transaction.First[name]); err == nil {
		err = work(tx)
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, transaction.Last[name])
	}
	if err != nil {
		_ = tx.Rollback()
		return err
	}
	// The work is prepared, and this only returns the connection to the pool. The driver lib/pq
	// reports the error "unexpected transaction status idle" here.
	_ = tx.Commit()
	return nil
}

func placeOrder(ctx context.Context, triumvir *Triumvir, orders, stock *sql.DB, number, item string) error {
	return triumvir.Transact(ctx, []string{"orders", "stock"}, func(transaction Transaction) error {
		err := prepared(ctx, transaction, "orders", orders, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "insert into placed_orders values ($1, $2)", number, item)
			return err
		})
		if err != nil {
			return err
		}
		return prepared(ctx, transaction, "stock", stock, func(tx *sql.Tx) error {
			const take = "update items set in_stock = in_stock - 1 where name = $1 and in_stock > 0"
			taken, err := tx.ExecContext(ctx, take, item)
			if err != nil {
				return err
			}
			if rows, err := taken.RowsAffected(); err != nil || rows == 0 {
				return fmt.Errorf("%s is out of stock", item)
			}
			return nil
		})
	})
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	orders, err := sql.Open("postgres", "dbname=orders"+settings)
	if err != nil {
		log.Fatal(err)
	}
	stock, err := sql.Open("postgres", "dbname=stock"+settings)
	if err != nil {
		log.Fatal(err)
	}
	triumvir, err := New(Replicas(), os.Getenv("CREDENTIALS"))
	if err != nil {
		log.Fatal(err)
	}
	if err := placeOrder(ctx, triumvir, orders, stock, os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
