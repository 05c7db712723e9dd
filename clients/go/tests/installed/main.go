// Commits a transaction with an installed module. release.sh runs it outside the checkout.
package main

import (
	"context"
	"errors"
	"log"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

func main() {
	if err := commit(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func commit(ctx context.Context) error {
	cluster, err := triumvirtest.StartLocalCluster(ctx, map[string]string{"orders": "kv", "stock": "kv"})
	if err != nil {
		return err
	}
	defer cluster.Close()
	client, err := triumvir.New(triumvir.Config{Replicas: cluster.Replicas})
	if err != nil {
		return err
	}
	return client.Transact(ctx, func(_ context.Context, t *triumvir.Transaction) error {
		put := triumvir.Operations(triumvir.Operation{"put": {"key": "book", "value": 1}})
		return errors.Join(t.Add("orders", put), t.Add("stock", put), t.OnCommit(func() { log.Print("committed ", t.ID()) }))
	})
}
