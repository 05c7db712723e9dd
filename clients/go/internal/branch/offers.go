package branch

import (
	"encoding/json"
	"strings"
	"sync"
	"time"
)

const (
	// An offer is asked for again after this time. That also renews the cluster's clock, before a transaction has to.
	offerFor = 30 * time.Second
	// The reason why there is no offer is used for so long. The time doubles with each refusal, up to offerFor.
	refusalFor = time.Second
)

// An Offer has the cluster's statements with which the vote of a database is carried.
type Offer struct {
	Voter, Lock, Unproved string
	Vote, Commit          message
}

// A message is a list of statements as one text.
type message string

func (m *message) UnmarshalJSON(list []byte) error {
	var statements []string
	err := json.Unmarshal(list, &statements)
	*m = message(strings.Join(statements, "; "))
	return err
}

// Offers has what the cluster offers for each database. It is safe for concurrent use.
type Offers struct {
	// Ask asks the cluster about a database, and passes the answer to Hear. No transaction waits for it.
	Ask func(participant string)

	mu sync.Mutex
	of map[string]*standing
}

// A standing is what is known about the votes of one database.
type standing struct {
	offer    *Offer
	why      string        // why there is none
	due      time.Time     // when the cluster is asked again
	refused  time.Duration // for how long the last answer is used, if it is a refusal
	isAsking bool
}

// change calls f under the lock.
func (o *Offers) change(participant string, f func(*standing)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of = map[string]*standing{}
	}
	if o.of[participant] == nil {
		o.of[participant] = &standing{}
	}
	f(o.of[participant])
}

// Hear notes the cluster's offer, or why it makes none.
func (o *Offers) Hear(participant string, offer *Offer, why string) {
	o.change(participant, func(s *standing) {
		s.offer, s.why = offer, why
		if why == "" {
			s.refused, s.due = 0, time.Now().Add(offerFor)
		} else {
			s.refused = min(max(2*s.refused, refusalFor), offerFor)
			s.due = time.Now().Add(s.refused)
		}
	})
}

// Get returns the offer for a database, or else the reason. If that is old, the cluster is asked in the background.
func (o *Offers) Get(participant string) (offer *Offer, why string) {
	o.change(participant, func(s *standing) {
		if offer, why = s.offer, s.why; !s.isAsking && time.Now().After(s.due) {
			s.isAsking, s.due = true, time.Now().Add(refusalFor)
			go func() {
				o.Ask(participant)
				o.change(participant, func(s *standing) { s.isAsking = false })
			}()
		}
	})
	return offer, why
}

// spoil drops an offer that has not held, unless a later one has replaced it.
func (o *Offers) spoil(participant string, offer *Offer, why string) {
	o.change(participant, func(s *standing) {
		if s.offer == offer {
			s.offer, s.why, s.due = nil, why, time.Now().Add(refusalFor)
		}
	})
}
