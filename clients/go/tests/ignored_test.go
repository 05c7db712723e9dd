package tests

// These errors never reach the driver, and must still keep the rest of the transaction from committing.

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/tests/internal/libraries"
	"triumvir.dev/triumvir/triumvirgorm"
	"triumvir.dev/triumvir/triumvirpgx"
)

// countsAsAStatement expects that the error of mistake fails the transaction, unless a savepoint takes it back.
func (s *shop) countsAsAStatement(pattern string, mistake func(Context, Handle) error) {
	s.t.Helper()
	s.refuses(triumvir.ErrNotPrepared, pattern, func(ctx Context, _ *Transaction) error {
		fails(s.t, mistake(ctx, s.orders.Handle), nil, pattern)
		return nil
	})
	s.commits(func(ctx Context, _ *Transaction) error {
		fails(s.t, s.orders.Inner(ctx, func(h Handle) error { return mistake(ctx, h) }), nil, pattern)
		return nil
	})
	s.commits(func(ctx Context, txn *Transaction) error {
		fails(s.t, txn.In(ctx, "orders", func(ctx Context) error { return mistake(ctx, s.orders.Handle) }, triumvir.Savepoint()), nil, pattern)
		return nil
	})
}

func TestAnIgnoredRefusalOfTheOutbox(t *testing.T) {
	eachShop(t, func(t *testing.T, s *shop) {
		publish := func(ctx Context, h Handle) error {
			return outbox.Publish(ctx, triumvir.NotBefore(h.Execer, time.Time{}), "No Name", triumvir.Message{To: "orders", Data: 1})
		}
		s.countsAsAStatement("name of a broker", publish)
		s.countsAsAStatement("key", func(ctx Context, h Handle) error { return outbox.Start(ctx, h.Execer, "order", "", nil) })

		r := newRow()
		fails(t, s.Transact(t.Context(), func(ctx Context, _ *Transaction) error {
			publish(ctx, s.orders.Handle) // The transaction has not entered orders.
			return s.stock.Write(ctx, r.n())
		}), triumvir.ErrNotPrepared, "name of a broker")
		r.isNowhere(t)
	})
}

func TestAnIgnoredScanOfPgx(t *testing.T) {
	onlyWithPostgres(t)
	s := newShop(t, libraries.All[len(libraries.All)-1])
	scan := func(ctx Context, h Handle) error { return h.Ask(ctx, "select null", new(string)) }
	s.countsAsAStatement("cannot scan NULL", scan)
	s.refuses(triumvir.ErrNotPrepared, "cannot scan NULL", func(ctx Context, _ *Transaction) error {
		var batch pgx.Batch
		batch.Queue("select null::int").QueryRow(func(row pgx.Row) error { return row.Scan(new(int)) })
		s.orders.Registered.(*triumvirpgx.Pool).SendBatch(ctx, &batch).Close()
		return nil
	})
	s.commits(func(ctx Context, _ *Transaction) error {
		fails(t, s.orders.Ask(ctx, "select '' where false", new(string)), pgx.ErrNoRows, "")
		return nil
	})
}

// A hooked row fails in the hook that it names.
type hooked struct {
	N    row `gorm:"primaryKey;autoIncrement:false"`
	hook string
}

func (hooked) TableName() string              { return "t" }
func (h *hooked) BeforeCreate(*gorm.DB) error { return h.failIn("before") }
func (h *hooked) AfterCreate(*gorm.DB) error  { return h.failIn("after") }
func (h *hooked) BeforeUpdate(*gorm.DB) error { return h.failIn("before") }
func (h *hooked) BeforeDelete(*gorm.DB) error { return h.failIn("before") }

func (h *hooked) failIn(hook string) error {
	if h.hook == hook {
		return errOutOfStock
	}
	return nil
}

func TestIgnoredErrorsOfGORM(t *testing.T) {
	s := plainShop(t)
	taken, lost := s.commits(nil), newRow()
	ended := func(db *gorm.DB) *gorm.DB {
		ctx, cancel := context.WithCancel(db.Statement.Context)
		cancel()
		return db.WithContext(ctx)
	}
	mistakes := map[string]func(*gorm.DB) *gorm.DB{
		"before create": func(db *gorm.DB) *gorm.DB { return db.Create(&hooked{lost, "before"}) },
		"after create":  func(db *gorm.DB) *gorm.DB { return db.Create(&hooked{lost, "after"}) },
		"update":        func(db *gorm.DB) *gorm.DB { return db.Model(&hooked{taken, "before"}).Update("n", lost) },
		"delete":        func(db *gorm.DB) *gorm.DB { return db.Delete(&hooked{taken, "before"}) },
		"duplicate":     func(db *gorm.DB) *gorm.DB { return db.Create(&hooked{N: taken}) },
		"ended create":  func(db *gorm.DB) *gorm.DB { return ended(db).Create(&hooked{N: lost}) },
		"ended exec":    func(db *gorm.DB) *gorm.DB { return ended(db).Exec(lost.insert()) },
		"scan":          func(db *gorm.DB) *gorm.DB { return db.Raw("select 'x' as n").Find(&hooked{}) },
	}
	for number, config := range []gorm.Config{{}, {SkipDefaultTransaction: true}, {PrepareStmt: true}} {
		db := openGORM(s.orders.Registered.(*sql.DB), config)
		ok(t, db.Use(triumvirgorm.Plugin{}))
		for name, mistake := range mistakes {
			t.Run(fmt.Sprint(name, " ", number), func(t *testing.T) {
				s.t = t
				s.refuses(triumvir.ErrNotPrepared, "went on", func(ctx Context, _ *Transaction) error {
					fails(t, mistake(db.WithContext(ctx)).Error, nil, "")
					return nil
				})
				s.commits(func(ctx Context, _ *Transaction) error {
					fails(t, db.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return mistake(tx).Error }), nil, "")
					return nil
				})
			})
		}
		s.t = t
		s.commits(func(ctx Context, _ *Transaction) error {
			fails(t, db.WithContext(ctx).First(&hooked{N: lost}).Error, gorm.ErrRecordNotFound, "")
			fails(t, db.WithContext(triumvir.Independent(ctx)).Session(&gorm.Session{SkipDefaultTransaction: true}).
				Create(&hooked{lost, "before"}).Error, errOutOfStock, "")
			return nil
		})
		s.refuses(errOutOfStock, "^out of stock$", func(ctx Context, _ *Transaction) error {
			return mistakes["after create"](db.WithContext(ctx)).Error
		})
	}
	lost.isNowhere(t)
}

func TestAnIgnoredSignalOfALocalStep(t *testing.T) {
	s := plainShop(t)
	w, lost := world{s, limited(t)}, newRow()
	kind, saga := w.receiver()
	send := local(func(ctx Context, a *Attempt) (any, error) {
		if a.Failures() > 0 {
			return nil, a.OnCommit(func() { must(saga.Send(ctx, adding(1))) })
		}
		err := s.orders.Write(ctx, lost.n())
		fails(t, errorOf(saga.Send(ctx, adding(0))), triumvir.ErrNotPrepared, "Outbox.Send")
		fails(t, errorOf(kind.SignalOrStart(ctx, "waiting", adding(0), nil)), triumvir.ErrNotPrepared, "Outbox.SignalOrStart")
		return nil, err
	})
	w.reaches(w.start(w.kind(send), "1"), "done")
	equal(t, w.queued(saga, 1), []string{"1"})
	lost.isNowhere(t)
}

func openGORM(db *sql.DB, config gorm.Config) *gorm.DB {
	config.Logger = logger.Discard
	return must(gorm.Open(either(gormpostgres.New(gormpostgres.Config{Conn: db}), gormmysql.New(gormmysql.Config{Conn: db})), &config))
}
