package branch

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// When KILL QUERY ends the wait for a semi-synchronous replica, MariaDB answers OK, also to the other commits of that
// group. So does MySQL when it shuts down. Only the status of the whole server shows it.
// Old versions of MariaDB count such a wait as acknowledged, so there each cancelled statement counts as a missed one.
const semiSyncQuery = "SELECT CONCAT_WS(',', @@server_id, " +
	"/*M! IF(@@version REGEXP '^(10[.]([5-9]|10|11[.][0-7]-)|11[.][0-3][.])', " +
	"(SELECT SUM(variable_value) FROM information_schema.global_status " +
	"WHERE variable_name IN ('Com_kill', 'Max_statement_time_exceeded')), NULL), */ " +
	"GROUP_CONCAT(variable_value ORDER BY variable_name)) " +
	"FROM /*M! information_schema. */ /*!50700 performance_schema. */ session_status " +
	"WHERE variable_name REGEXP '^Rpl_semi_sync_(master|source)_(no_tx|status|yes_tx)'"

// For so long, a server that has said OFF is not asked again.
const offFor = time.Second

type semiSyncStatus struct {
	isOn         bool
	missed       string // the server, and its commits without an acknowledgement
	acknowledged int64
	at           time.Time
}

// follows reports whether each commit since before has waited, if the server waits at all.
func (s *semiSyncStatus) follows(before *semiSyncStatus) bool {
	if before == nil || !before.isOn {
		return !s.isOn
	}
	// FLUSH STATUS sets both counters to zero.
	return s.isOn && s.missed == before.missed && s.acknowledged >= max(before.acknowledged, 1)
}

// semiSync has what the server of one database has last said.
type semiSync struct {
	last atomic.Pointer[semiSyncStatus]
}

func (s *semiSync) ask(ctx context.Context, conn Session) (*semiSyncStatus, error) {
	at := time.Now()
	text, err := conn.Ask(ctx, semiSyncQuery)
	if err != nil {
		return nil, err
	}
	missed, count, isOn := strings.Cut(text, ",ON,")
	acknowledged, _ := strconv.ParseInt(count, 10, 64)
	status := &semiSyncStatus{isOn, missed, acknowledged, at}
	s.last.Store(status)
	return status, nil
}

// commit runs statements that end with a commit, and fails unless that is clean.
func (s *semiSync) commit(ctx context.Context, conn Session, statements ...string) error {
	before := s.last.Load()
	if err := execLingering(ctx, conn, statements...); err != nil {
		return err
	}
	return s.check(ctx, conn, before)
}

// check follows a commit that has succeeded, and fails unless that was clean.
func (s *semiSync) check(ctx context.Context, conn Session, before *semiSyncStatus) error {
	if before != nil && !before.isOn && time.Since(before.at) < offFor {
		return uninterrupted(ctx)
	}
	after, err := s.ask(ctx, conn)
	if err == nil && !after.follows(before) {
		return fmt.Errorf("%w: a wait for a semi-synchronous replica may have been cancelled", ErrUnconfirmed)
	}
	return err
}
