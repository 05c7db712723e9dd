package tests

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"triumvir.dev/triumvir"
)

func TestOnce(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		settle(t)
		execute("stock", "drop table if exists triumvir_received")
		r, again, once := newRow(), newRow(), triumvir.Once("packer", "it's \xff"+strings.Repeat("a", 300))
		var deliveries sync.WaitGroup
		var handled atomic.Int32
		for _, consumer := range []*stack{s, s.another(t, "")} {
			deliveries.Go(func() {
				client.Transact(t.Context(), consumer.order(again, outOfStock, once))
				if err := client.Transact(t.Context(), consumer.order(r, nil, once)); err == nil {
					handled.Add(1)
				} else {
					fails(t, err, triumvir.ErrAlreadyDone, "packer")
				}
			})
		}
		deliveries.Wait()
		equal(t, handled.Load(), 1)
		fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			s.write(ctx, txn, "stock", again, nil, once)
			return s.write(ctx, txn, "orders", again, nil)
		}), triumvir.ErrAlreadyDone, "")
		r.isEverywhere(t)
		again.isNowhere(t)
		// As Python spells it.
		equal(t, hasRow("stock", "select 1 from triumvir_received where id like 'it~27s~20~ffa%a~~746ecd81%' and length(id) = 255"), true)
	})
}

func TestOnceAbortsAConsumerThatStaysPrepared(t *testing.T) {
	s, slow, next := stacks[0], newRow(), newRow()
	once := triumvir.Once("packer", fmt.Sprint(slow))
	fails(t, client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		if err := s.order(slow, nil, once)(ctx, txn); err != nil {
			return err
		}
		ok(t, client.Transact(t.Context(), s.order(next, nil, once)))
		return nil
	}), triumvir.ErrAlreadyDone, "")
	slow.isNowhere(t)
	next.isEverywhere(t)
}

func TestMistakesWithOnce(t *testing.T) {
	place := func(options ...triumvir.BlockOption) error {
		return client.Transact(t.Context(), stacks[0].order(newRow(), nil, options...))
	}
	fails(t, place(triumvir.Once("packer", "")), triumvir.ErrNotPrepared, "message's id")
	fails(t, place(triumvir.Once("packer", "1"), triumvir.Savepoint()), triumvir.ErrNotPrepared, "commit twice")

	// The error about another message must not get this one acknowledged.
	err := client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		stacks[0].write(ctx, txn, "stock", newRow(), func(handle) error { return triumvir.ErrAlreadyDone }, triumvir.Once("packer", "other"))
		return nil
	})
	equal(t, errors.Is(err, triumvir.ErrNotPrepared) && !errors.Is(err, triumvir.ErrAlreadyDone), true)
}
