package branch

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// When KILL QUERY ends the wait for a semi-synchronous replica, MariaDB answers OK, also to the other commits of that
// group. Only a counter of the whole server shows it. MySQL goes on waiting, and does not read the comment.
const semiSyncQuery = "SELECT COALESCE(/*M! (SELECT CONCAT_WS(',', @@server_id, GROUP_CONCAT(variable_value ORDER BY variable_name)) " +
	"FROM information_schema.session_status " +
	"WHERE variable_name IN ('Rpl_semi_sync_master_no_tx', 'Rpl_semi_sync_master_status')), */ 'mysql')"

// For so long, a server that has said OFF is not asked again.
const offFor = time.Second

type semiSyncStatus struct {
	text string // "mysql", or else the server, its commits without an acknowledgement, and ON or OFF
	at   time.Time
}

func (s *semiSyncStatus) isMySQL() bool { return s.text == "mysql" }
func (s *semiSyncStatus) isOn() bool    { return strings.HasSuffix(s.text, ",ON") }
func (s *semiSyncStatus) isOff() bool   { return !s.isMySQL() && !s.isOn() }

// semiSync has what the server of one database has last said.
type semiSync struct {
	last atomic.Pointer[semiSyncStatus]
}

func (s *semiSync) ask(ctx context.Context, conn Session) (status *semiSyncStatus, err error) {
	status = &semiSyncStatus{at: time.Now()}
	if status.text, err = conn.Ask(ctx, semiSyncQuery); err == nil {
		s.last.Store(status)
	}
	return status, err
}

// commit runs statements that end with a commit, and fails unless that is clean.
func (s *semiSync) commit(ctx context.Context, conn Session, statements ...string) error {
	before := s.last.Load()
	if err := execAll(ctx, conn, statements...); err != nil {
		return err
	}
	if before != nil && (before.isMySQL() || before.isOff() && time.Since(before.at) < offFor) {
		return uninterrupted(ctx)
	}
	after, err := s.ask(ctx, conn)
	if err == nil && after.isOn() && (before == nil || before.text != after.text) {
		return fmt.Errorf("%w: a wait for a semi-synchronous replica may have been cancelled", ErrUnconfirmed)
	}
	return err
}
