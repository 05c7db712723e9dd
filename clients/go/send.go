package triumvir

import (
	"context"
	"fmt"
	"log/slog"
	"time"
)

// The longest pause between two rounds of requests. It is short, so that a new leader is soon found.
const roundPause = 200 * time.Millisecond

// A reply is how one request has ended.
type reply struct {
	number  int
	replica string
	answer  *answer
	err     error
}

// A sending is an exchange on its way to the replicas. Each has at most one open request.
type sending struct {
	*exchange
	client  *Client
	idle    []int          // the numbers of the replicas without an open request, in the order in which to ask them
	open    map[int]string // the addresses of the others
	replies chan reply
	cancels []context.CancelFunc

	refusal     *answer // which holds unless an open request is answered with the outcome
	misdirected int     // how many replies in a row were the refusals of something else
}

// send sends a request to one replica after another until the answer is final, and does not wait long for any of
// them. That is safe: the cluster applies a request once, however often it is sent. See mayOverlap for the exceptions.
func (c *Client) send(ctx context.Context, e *exchange) (*answer, error) {
	s := &sending{exchange: e, client: c, idle: c.replicas.order(), open: map[int]string{}}
	s.replies = make(chan reply, len(s.idle))
	began := time.Now()
	until, level, pause := began.Add(e.patience), slog.LevelWarn, backoff{most: roundPause}
	if c.replicas.isSearching() || e.call == callRenew {
		level = slog.LevelDebug
	}
	due := s.askNext(ctx)
	for failures := 0; ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-due:
			for _, replica := range s.open {
				c.replicas.overtaken(replica)
			}
			due = s.askNext(ctx)
		case r := <-s.replies:
			a, reason, err := s.judge(r)
			switch {
			case a != nil:
				// The open requests go on. Their answers show that those replicas need not be avoided.
				e.inDoubt = e.inDoubt || len(s.open) > 0
				return a, nil
			case err != nil:
				s.giveUp()
				return nil, err
			case s.refusal != nil:
				due = nil
				continue
			case !time.Now().Before(until):
				s.giveUp()
				return nil, c.givenUp(e, reason)
			}
			// The first one tells that something is wrong. The others come several times a second.
			c.log().Log(ctx, level, "triumvir: asking another replica", "reason", reason)
			level = slog.LevelDebug
			if failures++; failures < len(s.idle) {
				due = s.askNext(ctx)
			} else {
				failures, due = 0, time.After(pause.next())
			}
		}
	}
	if ctx.Err() == context.DeadlineExceeded || time.Since(began) > e.wait+c.hedge/5 {
		// With impatient callers, each call would otherwise go to the same hung replica.
		for _, replica := range s.open {
			c.replicas.overtaken(replica)
			c.replicas.failed(replica, nil)
		}
	}
	s.giveUp()
	return nil, e.unlessInDoubt(ctx.Err())
}

// askNext sends the request to an idle replica, and returns when the next one is due.
func (s *sending) askNext(ctx context.Context) <-chan time.Time {
	if len(s.idle) == 0 || ctx.Err() != nil {
		return nil
	}
	c, r := s.client, reply{number: s.idle[0], replica: s.client.replicas.address(s.idle[0])}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.idle, s.open[r.number], s.cancels = s.idle[1:], r.replica, append(s.cancels, cancel)
	ask := func() {
		defer cancel()
		if r.answer, r.err = c.ask(ctx, r.replica, s.exchange); r.err == nil {
			c.replicas.answered(r.replica, r.answer.Leader)
		}
		s.replies <- r
	}
	if c.fake != nil {
		ask()
		return nil
	}
	go ask()
	if !s.mayOverlap() {
		return nil
	}
	return time.After(s.wait + c.hedge)
}

// judge returns the final answer or error, or else the reason to go on.
func (s *sending) judge(r reply) (_ *answer, reason string, _ error) {
	delete(s.open, r.number)
	s.idle = append(s.idle, r.number)
	silence, _ := r.err.(*noAnswer)
	if s.misdirected++; silence == nil || !silence.isMisdirected {
		s.misdirected = 0
	}
	switch a := r.answer; {
	case silence != nil:
		// A replica that has crashed may have forwarded the request before.
		s.inDoubt = s.inDoubt || silence.wasSent
		reason = fmt.Sprintf("%s has not answered (%v)", r.replica, r.err)
	case r.err != nil:
		return nil, "", s.unlessInDoubt(r.err)
	default:
		s.inDoubt, reason = s.inDoubt || a.mayBeApplied(), a.explain()
		isFinal := a.Retry != "same-request"
		if isFinal && (a.status < 300 || a.status == 409 || !s.changes()) || a.Code == codeDown && (s.holdsLocks || s.call == callBegin) {
			return a, "", nil
		}
		if isFinal {
			s.refusal = a
		}
	}
	if r.answer == nil || r.answer != s.refusal {
		s.client.replicas.failed(r.replica, silence)
	}
	switch {
	case len(s.open) > 0:
		return nil, reason, nil
	case s.refusal == nil && s.misdirected >= len(s.idle):
		return nil, "", &UnknownError{ID: s.txn, message: reason}
	}
	return s.refusal, reason, nil
}

// giveUp cancels the open requests, which leave doubt.
func (s *sending) giveUp() {
	s.inDoubt = s.inDoubt || len(s.open) > 0
	for _, cancel := range s.cancels {
		cancel()
	}
}
