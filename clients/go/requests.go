package triumvir

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"triumvir.dev/triumvir/internal/branch"
)

const (
	// Before the work begins, nothing is locked, so the application can be told soon.
	beginPatience = 10 * time.Second
	// Databases roll back by themselves what nobody commits, so a failure need not wait long for the cluster.
	abortPatience = 3 * time.Second
)

// An Outcome is how a transaction has ended.
type Outcome string

// The outcomes. The cluster forgets one after an hour. Then it is Expired, and only your own rows can tell.
const (
	Aborted   Outcome = "aborted"
	Committed Outcome = "committed"
	Expired   Outcome = "expired"
)

// Abort aborts a transaction unless it is committed, and returns which it is. The named participants release their
// locks at once.
func (c *Client) Abort(ctx context.Context, id string, participants ...string) (Outcome, error) {
	return c.abort(ctx, id, participants, c.config.Patience, nil)
}

func (c *Client) abort(
	ctx context.Context, id string, participants []string, patience time.Duration, more fields,
) (Outcome, error) {
	id, err := checkedID(id)
	if err != nil {
		return "", err
	}
	body := naming(participants)
	for name, value := range more {
		body[name] = value
	}
	path := "/v1/transactions/" + id + "/abort"
	a, err := c.send(ctx, &exchange{call: callAbort, path: path, txn: id, body: mustEncode(body), patience: patience})
	if err != nil {
		return "", err
	}
	if outcome, ok := map[int]Outcome{200: Aborted, 409: Committed, 410: Expired}[a.status]; ok {
		return outcome, nil
	}
	if a.mayBeApplied() {
		return "", &UnknownError{ID: id, Answer: a.body, message: a.explain()}
	}
	return "", a.refusal()
}

func naming(participants []string) map[string]any {
	return map[string]any{"participants": append([]string{}, participants...)}
}

// newID asks the cluster if no connection is open, so that no work begins in vain.
func (c *Client) newID(ctx context.Context) (string, error) {
	own := c.transport()
	if clock := c.clock.Load(); clock.isFresh() && own != nil && own.isConnected(c.replicas.current()) {
		return clock.newID(), ctx.Err()
	}
	begun, err := c.begin(ctx)
	return begun.ID, err
}

// database returns what the cluster has said about a database. It refuses other participants, and those that are down.
func (c *Client) database(ctx context.Context, participant string) (*branch.Database, error) {
	if kept, ok := c.databases.Load(participant); ok {
		if known := kept.(described); known.Identity != nil || time.Since(known.at) < withoutIdentity {
			return known.Database, nil
		}
	}
	if err := checkName(participant); err != nil || c.fake != nil {
		return &branch.Database{}, err
	}
	return describer{c}.Describe(ctx, participant)
}

// A replica knows no identity until the adapter has connected to it. Such an answer is used for so long.
const withoutIdentity = time.Second

type described struct {
	*branch.Database
	at time.Time
}

type describer struct{ *Client }

func (c describer) Describe(ctx context.Context, participant string) (*branch.Database, error) {
	begun, err := c.begin(ctx, participant)
	if err != nil {
		return nil, err
	}
	for _, known := range begun.Participants {
		if known != nil && (known.Kind == "postgres" || known.Kind == "mariadb") {
			c.databases.Store(participant, described{known, time.Now()})
			return known, nil
		}
	}
	return nil, refusedf("%s cannot use your own transaction: use Add", participant)
}

type beginning struct {
	ID, Cluster  string
	Participants []*branch.Database
}

func (c *Client) begin(ctx context.Context, participants ...string) (begun beginning, err error) {
	body, patience := mustEncode(naming(participants)), min(c.config.Patience, beginPatience)
	a, err := c.send(ctx, &exchange{call: callBegin, path: "/v1/transactions", body: body, patience: patience})
	switch {
	case err != nil:
		return begun, err
	case a.Code == codeDown:
		return begun, &UnavailableError{participants, a.explain()}
	case a.status != 200:
		return begun, a.refusal()
	}
	if err = json.Unmarshal(a.body, &begun); err != nil {
		return begun, err
	}
	if begun.ID, err = checkedID(begun.ID); err == nil {
		c.clock.Store(clockOf(begun.ID))
		c.cluster.Store(&begun.Cluster)
	}
	return begun, err
}

// commit commits all parts of a sealed transaction, or none. It returns their results.
func (c *Client) commit(ctx context.Context, t *Transaction) (json.RawMessage, error) {
	if len(t.parts) == 0 && t.stepResult == nil {
		return nil, nil
	}
	e := &exchange{
		call: callCommit, path: "/v1/transactions/" + t.id + "/commit", txn: t.id, body: t.document(),
		patience: c.config.Patience, holdsLocks: len(t.preparedParts()) > 0,
	}
	a, err := c.send(ctx, e)
	if err == nil && a.Code == codeDown {
		c.databases.Clear()
		outcome := Aborted
		if e.inDoubt {
			// An earlier request may still be on its way.
			if outcome, err = c.Abort(ctx, t.id, t.preparedParts()...); as[*UnknownError](err) != nil {
				return nil, err
			} else if err != nil {
				return nil, e.unlessInDoubt(err)
			}
		}
		if outcome == Aborted {
			return nil, &UnavailableError{slices.Sorted(maps.Keys(t.parts)), a.explain()}
		}
		e.holdsLocks = false
		a, err = c.send(ctx, e)
	}
	if err != nil {
		return nil, err
	}
	if a.status < 300 {
		t.attempt.follow(ctx, a.Next)
		return a.Results, nil
	}
	if a.status != 409 {
		c.clock.Store(nil) // The id may be the reason.
		if e.inDoubt {
			return nil, &UnknownError{ID: t.id, Answer: a.body, message: a.explain()}
		}
	}
	if a.Code == codeMalformed && (t.isCall || t.localAt != "") {
		return nil, malformed(a.Detail)
	}
	refused := a.refusal()
	refused.isConflict = a.Retry == "new-transaction"
	return nil, refused
}
