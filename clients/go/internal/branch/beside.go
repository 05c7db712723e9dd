package branch

import (
	"context"
	"math/rand/v2"
	"time"

	"triumvir.dev/triumvir/internal/tuning"
)

// PoolTimeout returns how long a transaction that has a connection waits for another one. It varies, so that of two
// rivals only one gives up.
func PoolTimeout() time.Duration { return tuning.PoolTimeout + rand.N(tuning.PoolTimeout) }

type besideKey struct{}

// Beside marks work that a transaction may be waiting for. While that has a connection of a driver, dry returns an error.
func Beside(ctx context.Context, dry func(driver any) error) context.Context {
	return context.WithValue(ctx, besideKey{}, dry)
}

// Blocker returns the error of dry for work that is marked by Beside, or nil.
func Blocker(ctx context.Context, driver any) error {
	if dry, ok := ctx.Value(besideKey{}).(func(any) error); ok {
		return dry(driver)
	}
	return nil
}

// AcquireBeside calls acquire, but not for ever if the caller's own transaction may have the pool's last connection.
func AcquireBeside[C any](ctx context.Context, driver any, acquire func(context.Context) (C, error)) (C, error) {
	if Blocker(ctx, driver) == nil {
		return acquire(ctx)
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(PoolTimeout(), func() {
		if dry := Blocker(ctx, driver); dry != nil {
			cancel(dry)
		}
	}).Stop()
	conn, err := acquire(limited)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		err = context.Cause(limited)
	}
	return conn, err
}
