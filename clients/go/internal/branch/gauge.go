package branch

import (
	"context"
	"sync/atomic"
)

// A Gauge tells a transaction that waits for a connection whether the pool is dry, or only opens one.
type Gauge struct{ isDry atomic.Pointer[func() bool] }

type gaugeKey struct{}

// WithGauge returns the context for a driver's Acquire.
func WithGauge(ctx context.Context, g *Gauge) context.Context {
	return context.WithValue(ctx, gaugeKey{}, g)
}

// SetGauge is called by a driver before it asks its pool.
func SetGauge(ctx context.Context, isDry func() bool) {
	if g, ok := ctx.Value(gaugeKey{}).(*Gauge); ok {
		g.isDry.Store(&isDry)
	}
}

// MayBeDry is also true if the driver does not say.
func (g *Gauge) MayBeDry() bool {
	isDry := g.isDry.Load()
	return isDry == nil || (*isDry)()
}
