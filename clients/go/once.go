package triumvir

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/tasks"
)

// How long the holder of a message may stay prepared. It may be only slow, so each abort quadruples the next wait for
// the same message. Otherwise slow consumers could abort each other for ever.
const grace = 2 * time.Second

// Once lets the whole transaction commit at most once for this message. If one has committed already, the error is
// [ErrAlreadyDone]. Give it to the first block, whose database gets a row in the table triumvir_received.
//
// All processes of a consumer use the same name. The id is any text or bytes that are the same in each delivery.
func Once(consumer, id string) BlockOption {
	return func(b *block) error {
		if consumer == "" || id == "" {
			return mistakef("Once needs the consumer's name and the message's id: %.80q, %.80q", consumer, id)
		}
		if b.HasOnce {
			return mistakef("a transaction has one Once")
		}
		b.Message, b.HasOnce = branch.NewMessage(consumer, id), true
		return nil
	}
}

// takeMessage makes the block the holder of its message. Other deliveries wait for the holder. One that stays prepared has
// probably died, and is aborted. That is always safe: the cluster aborts nothing that is committed.
func (t *Transaction) takeMessage(ctx context.Context, b *branch.Branch) error {
	if b.Message == nil {
		return nil
	}
	c, due := t.client, map[string]time.Time{}
	until, pause := time.Now().Add(c.link.Patience), tasks.Backoff{Most: time.Second / 4}
	for ; ctx.Err() == nil; pause.Wait(ctx) {
		isTaken, err := b.Take(ctx)
		if errors.Is(err, ErrAlreadyDone) {
			return t.change("Once", func() error { t.alreadyDone = err; return err })
		}
		if errors.Is(err, branch.ErrUnconfirmed) {
			return cmp.Or(ctx.Err(), conflictf("%s: the message %s has a row, but %v", b.Participant, b.Message.ID, err))
		}
		if isTaken || err != nil {
			return err
		}
		if time.Now().After(until) {
			return conflictf("%s: another transaction still works on the message %s", b.Participant, b.Message.ID)
		}
		switch holder, err := b.Holder(ctx); {
		case err != nil:
			return err
		case holder == "":
		case holder == t.id:
			return mistakef("%s: this transaction has prepared its work for %s already", b.Participant, b.Message.ID)
		case due[holder].IsZero():
			due[holder] = time.Now().Add(grace << (2 * min(c.aborts.add(*b.Message, 0), 10)))
		case time.Now().After(due[holder]) && c.evict(ctx, b, holder):
			due[holder] = until
		}
	}
	return ctx.Err()
}

// evict aborts the holder of a message, and reports whether the cluster has answered. The holder's other databases ask
// the cluster by themselves.
func (c *Client) evict(ctx context.Context, b *branch.Branch, holder string) bool {
	outcome, err := c.abort(ctx, holder, []string{b.Participant}, abortPatience, nil)
	if outcome == Aborted {
		c.link.Log().WarnContext(ctx, "triumvir: aborted a transaction that stayed prepared", "id", holder, "message", b.Message.ID)
		c.aborts.add(*b.Message, 1)
	}
	return err == nil
}

// abortCounts has, by message, how often this client has aborted its holder, or was aborted as one.
type abortCounts struct {
	mu     sync.Mutex
	counts map[branch.Message]int
}

func (a *abortCounts) add(message branch.Message, count int) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.counts == nil || len(a.counts) >= 10_000 {
		a.counts = map[branch.Message]int{}
	}
	a.counts[message] += count
	return a.counts[message]
}
