package tests

import (
	"encoding/json"
	"errors"
	"testing"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

func TestTheFakeIsAsStrict(t *testing.T) {
	each(t, func(t *testing.T, s *stack) {
		fake, r := triumvirtest.NewFake(t), newRow()
		place := func(then func(handle) error) error {
			return fake.Client.Transact(t.Context(), s.order(r, then, triumvir.Once("packer", "1")))
		}
		fails(t, place(func(h handle) error { return h.exec("commit") }), triumvir.ErrNotPrepared, "COMMIT")
		fails(t, place(func(h handle) error { return h.rollback() }), triumvir.ErrNotPrepared, "rollback")
		if !isMySQL {
			fails(t, place(func(h handle) error { h.exec(r.insert()); return nil }), triumvir.ErrNotPrepared, "has failed")
		}
		for _, point := range []triumvirtest.Point{triumvirtest.AtBegin, triumvirtest.AtPrepare, triumvirtest.AtCommit} {
			fake.Fail(point, errOutOfStock)
			fails(t, place(nil), errOutOfStock, "")
		}
		fails(t, fake.Client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return errors.Join(txn.Add("stock", triumvir.Prepared()), fake.Client.Join(ctx, txn.ID(), s.order(r, nil)))
		}), triumvir.ErrRefused, `lacks Add\("orders"`)
		r.isNowhere(t)

		fake.Fail(triumvirtest.AtCommit, triumvir.ErrConflict)
		fake.Fail(triumvirtest.AtAnswer, triumvir.ErrUnknown)
		equal(t, must(fake.Client.Abort(t.Context(), place(nil).(*triumvir.UnknownError).ID)), triumvir.Committed)
		fails(t, place(nil), triumvir.ErrAlreadyDone, "")
		equal(t, len(fake.Committed()), 1)
		r.isEverywhere(t)
	})
}

func TestTheFakeRecordsPartsAndStarts(t *testing.T) {
	fake := triumvirtest.NewFake(t)
	add := func(key string, part triumvir.Part) error {
		return fake.Client.Transact(t.Context(), func(ctx Context, txn *Transaction) error {
			return errors.Join(errorOf(fake.Client.Saga("order").Start(ctx, key, 7)), txn.Add("events", part))
		})
	}
	fails(t, add("1", triumvir.Part{"pubish": 1}), triumvir.ErrRefused, "pubish")
	ok(t, add("2", triumvir.Publish(
		triumvir.Message{To: "a", Data: []byte{255}, Headers: map[string]string{"h": "\x00"}},
		triumvir.Message{To: "b", Key: "k", Tombstone: true, Partition: new(uint32)},
	)))
	equal(t, string(fake.Committed()[0].Parts["events"]["publish"]),
		`[{"base64":"/w==","headers":{"h":{"hex":"00"}},"to":"a"},{"key":"k","partition":0,"to":"b","tombstone":true}]`)
	equal(t, fake.Started(), map[string]json.RawMessage{"order/2": []byte("7")})
}
