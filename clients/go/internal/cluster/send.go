package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"triumvir.dev/triumvir/internal/tasks"
)

// The longest pause between two rounds of requests. It is short, so that a new leader is soon found.
const roundPause = 200 * time.Millisecond

// A reply is how one request has ended.
type reply struct {
	number  int
	replica string
	answer  *Answer
	err     error
}

// A sending is an exchange on its way to the replicas. Each has at most one open request.
type sending struct {
	*Exchange
	link    *Link
	idle    []int          // the numbers of the replicas without an open request, in the order in which to ask them
	open    map[int]string // the addresses of the others
	replies chan reply
	cancels []context.CancelFunc

	refusal     *Answer // which holds unless an open request is answered with the outcome
	misdirected int     // how many replies in a row were the refusals of something else
}

// Send sends a request to one replica after another until the answer is final, and does not wait long for any of
// them. That is safe: the cluster applies a request once, however often it is sent. See mayOverlap for the exceptions.
func (l *Link) Send(ctx context.Context, e *Exchange) (*Answer, error) {
	s := &sending{Exchange: e, link: l, idle: l.replicas.order(), open: map[int]string{}}
	s.replies = make(chan reply, len(s.idle))
	began := time.Now()
	until, level, pause := began.Add(e.Patience), slog.LevelWarn, tasks.Backoff{Most: roundPause}
	if l.replicas.isSearching() || e.Call == CallRenew {
		level = slog.LevelDebug
	}
	due := s.askNext(ctx)
	for failures := 0; ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-due:
			for _, replica := range s.open {
				l.replicas.overtaken(replica)
			}
			due = s.askNext(ctx)
		case r := <-s.replies:
			a, why, err := s.judge(r)
			switch {
			case a != nil:
				// The open requests go on. Their answers show that those replicas need not be avoided.
				e.InDoubt = e.InDoubt || len(s.open) > 0
				return a, nil
			case err != nil:
				s.giveUp()
				return nil, err
			case s.refusal != nil:
				due = nil
				continue
			case !time.Now().Before(until):
				s.giveUp()
				return nil, l.givenUp(e, why)
			}
			// The first one tells that something is wrong. The others come several times a second.
			l.Log().Log(ctx, level, "triumvir: asking another replica", "reason", why)
			level = slog.LevelDebug
			if failures++; failures < len(s.idle) {
				due = s.askNext(ctx)
			} else {
				failures, due = 0, time.After(pause.Next())
			}
		}
	}
	if ctx.Err() == context.DeadlineExceeded || time.Since(began) > e.Wait+l.hedge/5 {
		// With impatient callers, each call would otherwise go to the same hung replica.
		for _, replica := range s.open {
			l.replicas.overtaken(replica)
			l.replicas.failed(replica, nil)
		}
	}
	s.giveUp()
	return nil, e.UnlessInDoubt(ctx.Err())
}

// askNext sends the request to an idle replica, and returns when the next one is due.
func (s *sending) askNext(ctx context.Context) <-chan time.Time {
	if len(s.idle) == 0 || ctx.Err() != nil {
		return nil
	}
	l, r := s.link, reply{number: s.idle[0], replica: s.link.replicas.address(s.idle[0])}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.idle, s.open[r.number], s.cancels = s.idle[1:], r.replica, append(s.cancels, cancel)
	go func() {
		defer cancel()
		if r.answer, r.err = l.ask(ctx, r.replica, s.Exchange); r.err == nil {
			l.replicas.answered(r.replica, r.answer.Leader)
		}
		s.replies <- r
	}()
	if !s.mayOverlap() {
		return nil
	}
	return time.After(s.Wait + l.hedge)
}

// judge returns the final answer or error, or else the reason to go on.
func (s *sending) judge(r reply) (_ *Answer, why string, _ error) {
	delete(s.open, r.number)
	s.idle = append(s.idle, r.number)
	silence, _ := r.err.(*noAnswer)
	if s.misdirected++; silence == nil || !silence.isMisdirected {
		s.misdirected = 0
	}
	switch a := r.answer; {
	case silence != nil:
		// A replica that has crashed may have forwarded the request before.
		s.InDoubt = s.InDoubt || silence.wasSent
		why = fmt.Sprintf("%s has not answered (%v)", r.replica, r.err)
	case r.err != nil:
		return nil, "", s.UnlessInDoubt(r.err)
	default:
		s.InDoubt, s.lastReason, why = s.InDoubt || a.MayBeApplied(), a.Reason, a.Explain()
		isFinal := a.Retry != "same-request"
		// For a transaction, 409 states the outcome. For a saga, it only refuses this request.
		if isFinal && (a.Status < 300 || a.Status == 409 && s.Call != CallChange || !s.changes()) || a.Code == CodeDown && (s.HoldsLocks || s.Call == CallBegin) {
			return a, "", nil
		}
		if isFinal {
			s.refusal = a
		}
	}
	if r.answer == nil || r.answer != s.refusal {
		s.link.replicas.failed(r.replica, silence)
	}
	switch {
	case len(s.open) > 0:
		return nil, why, nil
	case s.refusal == nil && s.misdirected >= len(s.idle):
		return nil, "", &Error{Kind: ErrUnknown, Txn: s.Txn, Text: why}
	}
	return s.refusal, why, nil
}

// giveUp cancels the open requests, which leave doubt.
func (s *sending) giveUp() {
	s.InDoubt = s.InDoubt || len(s.open) > 0
	for _, cancel := range s.cancels {
		cancel()
	}
}
