package main

import (
	"context"
	"fmt"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
)

// dbosSide has its system database on the server of orders. If that isShared with the application, a step there needs
// only one commit.
func (s *shop) dbosSide(name string, isShared bool) side {
	config := dbos.Config{AppName: "shop", SystemDBPool: s.pools["orders"], DatabaseSchema: "dbos_shared", Logger: quiet}
	if !isShared {
		must(s.pools["orders"].Exec(context.Background(), "create database dbos"))
		config.SystemDBPool, config.DatabaseSchema = openPool("orders", "dbos"), "dbos"
	}
	ctx := must(dbos.NewContext(context.Background(), config))
	sources := map[string]*dbos.DataSource{}
	for database, pool := range s.pools {
		sources[database] = must(dbos.NewDataSource(ctx, pool, dbos.WithDataSourceName(database)))
	}
	order := func(ctx dbos.Context, number int64) (bool, error) {
		for _, step := range steps {
			if _, err := dbos.RunAsTransaction(ctx, sources[step.database], func(ctx context.Context, tx dbos.Tx) (bool, error) {
				_, err := tx.Exec(ctx, step.statement, number)
				return true, err
			}); err != nil {
				return false, err
			}
		}
		return true, nil
	}
	dbos.RegisterWorkflow(ctx, order)
	check(dbos.Launch(ctx))
	place := func(number int64) error {
		workflow, err := dbos.RunWorkflow(ctx, order, number, dbos.WithWorkflowID(fmt.Sprint(number)))
		if err == nil {
			_, err = workflow.GetResult()
		}
		return err
	}
	return side{name, func() (func(int64) error, func()) { return place, func() {} }}
}
