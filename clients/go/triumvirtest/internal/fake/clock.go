package fake

import (
	"context"
	"time"

	"triumvir.dev/triumvir"
)

type Worker struct {
	Saga *triumvir.Saga
	Plan triumvir.Plan
}

func (f *Fake) Now() (now time.Time) {
	f.locked(func() { now = time.UnixMilli(f.now) })
	return now
}

func (f *Fake) Advance(by time.Duration) {
	end := f.Now().UnixMilli() + by.Milliseconds()
	for goesOn := true; goesOn; {
		f.locked(func() { goesOn = f.hop(end) })
		f.deliverDue()
	}
}

func (f *Fake) RunFor(ctx context.Context, duration time.Duration, workers ...Worker) error {
	end := f.Now().Add(duration).UnixMilli()
	for goesOn := true; goesOn; {
		var before int
		f.locked(func() { before = f.claimed })
		for _, worker := range workers {
			if err := f.Run(ctx, worker.Saga, worker.Plan); err != nil {
				return err
			}
		}
		// One worker's step may have made that of another due.
		f.locked(func() { goesOn = f.claimed != before || f.hop(end) })
		f.deliverDue()
	}
	return nil
}

// hop moves the time to the next timer, but not beyond end. It reports whether any time has passed.
func (f *fakeCluster) hop(end int64) bool {
	if f.now >= end {
		return false
	}
	for _, s := range f.sagas {
		for _, at := range s.timers() {
			if at > f.now {
				end = min(end, at)
			}
		}
	}
	for _, row := range f.later {
		if row.due > f.now {
			end = min(end, row.due)
		}
	}
	f.now = end
	f.advance()
	return true
}
