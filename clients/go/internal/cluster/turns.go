package cluster

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	// For so long at most, a replica holds back the answer about a turn.
	turnWait = 20 * time.Second
	// A turn that is not given back lapses, so its end need not hold the caller up for long.
	turnEndTimeout = time.Second
	// For so long, the report of a step waits for another attempt.
	reportLife           = time.Minute
	worksMax, reportsMax = 1000, 100
)

// A Work is what the cluster can find jammed: the code of a function, or a step of a kind of sagas.
type Work struct {
	Code       uintptr
	Kind, Step string
}

// A Report tells the cluster about an attempt that has waited in vain, at the last of its databases.
type Report struct {
	Entered []string `json:"entered"`
	InTurn  bool     `json:"in_turn"`
	expires time.Time
}

// A jam is what the process remembers of one work.
type jam struct {
	until   time.Time // before which every attempt takes a turn
	reports []*Report
}

var jams struct {
	isUsed  atomic.Bool
	mu      sync.Mutex
	of      map[Work]*jam
	horizon time.Time // from which on nothing in the map counts
}

// change calls f with the work's jam, which is then kept until this time at least.
func (w Work) change(until time.Time, f func(*jam)) {
	jams.mu.Lock()
	defer jams.mu.Unlock()
	if !jams.isUsed.Swap(true) || len(jams.of) >= worksMax {
		jams.of = map[Work]*jam{}
	}
	if until.After(jams.horizon) {
		jams.horizon = until
	}
	jams.of[w] = cmp.Or(jams.of[w], &jam{})
	f(jams.of[w])
}

// Leave keeps the report of a step for its next attempt in any saga.
func (w Work) Leave(report *Report) {
	report.expires = time.Now().Add(reportLife)
	w.change(report.expires, func(j *jam) { j.reports = append(j.reports[max(0, len(j.reports)+1-reportsMax):], report) })
}

// Due reports whether the next attempt takes a turn, and hands over a report that a step has left.
func (w Work) Due() (report *Report, isDue bool) {
	if !jams.isUsed.Load() {
		return nil, false
	}
	jams.mu.Lock()
	defer jams.mu.Unlock()
	now, j := time.Now(), jams.of[w]
	if jams.isUsed.Store(now.Before(jams.horizon)); j == nil {
		return nil, false
	}
	for len(j.reports) > 0 {
		if report, j.reports = j.reports[0], j.reports[1:]; now.Before(report.expires) {
			return report, true
		}
	}
	return nil, now.Before(j.until)
}

// IsJammed reports whether every attempt takes a turn now.
func (w Work) IsJammed() bool {
	jams.mu.Lock()
	defer jams.mu.Unlock()
	return jams.of[w] != nil && time.Now().Before(jams.of[w].until)
}

// TakeTurn waits until no earlier turn shares a participant, and returns the function that ends this one. A turn is
// only advice, so the caller goes on whatever the answer is. The report may be nil.
func (l *Link) TakeTurn(ctx context.Context, work Work, participants []string, report *Report, until time.Time) (isGranted bool, end func()) {
	path, body := "/v1/turns/"+RandomID(), Naming(participants)
	if report != nil {
		body["blocked"] = jsontext.Must(report)
	}
	for isQueued := true; isQueued; delete(body, "blocked") {
		patience := max(0, time.Until(until))
		body["wait_millis"] = jsontext.Must(patience.Milliseconds())
		var answer struct {
			Granted, Queued bool
			JammedMillis    int64 `json:"jammed_millis"`
		}
		e := &Exchange{Call: callTurn, Method: "PUT", Path: path, Body: jsontext.Must(body), Wait: min(patience, turnWait)}
		if l.Fetch(ctx, e, &answer) != nil {
			break
		}
		jammed := time.Now().Add(time.Duration(answer.JammedMillis) * time.Millisecond)
		work.change(jammed, func(j *jam) { j.until = jammed })
		isGranted, isQueued = answer.Granted, answer.Queued && time.Now().Before(until)
	}
	return isGranted, func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), turnEndTimeout)
		defer cancel()
		_, _ = l.Send(ctx, &Exchange{Call: callTurn, Method: "DELETE", Path: path})
	}
}
