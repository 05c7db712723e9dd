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
	eachShop(t, func(t *testing.T, s *shop) {
		settle(t)
		execute("stock", "drop table if exists triumvir_received")
		r, again, once := newRow(), newRow(), triumvir.Once("packer", "it's \xff"+strings.Repeat("a", 300))
		var deliveries sync.WaitGroup
		var handled atomic.Int32
		for _, consumer := range []*shop{s, newShop(t, s.library)} {
			deliveries.Go(func() {
				consumer.Transact(t.Context(), consumer.orderWith(again, outOfStock, once))
				if err := consumer.Transact(t.Context(), consumer.orderWith(r, nil, once)); err == nil {
					handled.Add(1)
				} else {
					fails(t, err, triumvir.ErrAlreadyDone, "packer")
				}
			})
		}
		deliveries.Wait()
		equal(t, handled.Load(), 1)
		fails(t, s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			s.orderWith(again, nil, once)(ctx, txn)
			return s.orders.Write(ctx, again.n())
		}), triumvir.ErrAlreadyDone, "")
		r.isEverywhere(t)
		again.isNowhere(t)
		// As Python spells it.
		equal(t, hasRow("stock", "select 1 from triumvir_received where id like 'it~27s~20~ffa%a~~746ecd81%' and length(id) = 255"), true)
	})
}

func TestOnceAbortsAConsumerThatStaysPrepared(t *testing.T) {
	s, rival, slow, next := plainShop(t), plainShop(t), newRow(), newRow()
	once := triumvir.Once("packer", fmt.Sprint(slow))
	overtake := sync.OnceValue(func() error { return rival.Transact(t.Context(), rival.orderWith(next, nil, once)) })
	late := throughGateway(t, s.config(), func(p passage) (int, string) {
		if p.call == "commit" {
			overtake()
		}
		return p.forward()
	})
	// The work of a retry is not prompt, so the cluster does not abort it by itself.
	var first string
	ok(t, client.Transact(t.Context(), func(_ Context, txn *Transaction) error { first = txn.ID(); return nil }))
	fails(t, late.Begin(t.Context(), first, s.orderWith(slow, nil, once)), triumvir.ErrConflict, "")
	ok(t, overtake())
	fails(t, late.Transact(t.Context(), s.orderWith(slow, nil, once)), triumvir.ErrAlreadyDone, "")
	slow.isNowhere(t)
	next.isEverywhere(t)
}

func TestMistakesWithOnce(t *testing.T) {
	s := plainShop(t)
	place := func(options ...triumvir.BlockOption) error {
		return s.Transact(t.Context(), s.orderWith(newRow(), nil, options...))
	}
	fails(t, place(triumvir.Once("packer", "")), triumvir.ErrNotPrepared, "message's id")
	fails(t, place(triumvir.Once("packer", "1"), triumvir.Savepoint()), triumvir.ErrNotPrepared, "commit twice")

	// The error about another message must not get this one acknowledged.
	err := s.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
		txn.In(ctx, "stock", func(Context) error { return triumvir.ErrAlreadyDone }, triumvir.Once("packer", "other"))
		return nil
	})
	equal(t, errors.Is(err, triumvir.ErrNotPrepared) && !errors.Is(err, triumvir.ErrAlreadyDone), true)
}
