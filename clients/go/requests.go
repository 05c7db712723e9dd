package triumvir

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

// Databases roll back by themselves what nobody commits, so a failure need not wait long for the cluster.
const abortPatience = 3 * time.Second

// An Outcome is how a transaction has ended.
type Outcome string

// The outcomes. The cluster forgets one after an hour. Then it is Expired, and only your own rows can tell.
const (
	Aborted   Outcome = "aborted"
	Committed Outcome = "committed"
	Expired   Outcome = "expired"
)

// Abort aborts a transaction unless it is committed, and returns which it is. The named participants release their
// locks at once. For the id of a one-phase commit, DATABASE/KEY, it asks that database, which must be registered, and
// not the cluster.
func (c *Client) Abort(ctx context.Context, id string, participants ...string) (Outcome, error) {
	if database, key, isKey := splitID(id); isKey {
		return c.settle(branch.Independent(ctx), database, key)
	}
	return c.abort(ctx, id, participants, c.link.Patience, nil)
}

func (c *Client) abort(
	ctx context.Context, id string, participants []string, patience time.Duration, more fields,
) (Outcome, error) {
	id, err := publicly(cluster.CheckedID(id))
	if err != nil {
		return "", err
	}
	body := cluster.Naming(participants)
	maps.Copy(body, more)
	path := "/v1/transactions/" + id + "/abort"
	e := &cluster.Exchange{Call: cluster.CallAbort, Path: path, Txn: id, Body: jsontext.Must(body), Patience: patience}
	a, err := publicly(c.link.Send(ctx, e))
	if err != nil {
		return "", err
	}
	if outcome, ok := map[int]Outcome{200: Aborted, 409: Committed, 410: Expired}[a.Status]; ok {
		return outcome, nil
	}
	if a.MayBeApplied() {
		return "", &UnknownError{ID: id, Answer: a.Body, ClusterReason: a.Reason, message: a.Explain()}
	} else if e.InDoubt {
		return "", &UnknownError{ID: id, ClusterReason: a.Reason, message: a.Explain()}
	}
	return "", refusalOf(a.Refusal())
}

// database returns what the cluster has said about a database. It refuses other participants, and those that are down.
func (c *Client) database(ctx context.Context, participant string) (*branch.Database, error) {
	if kept, ok := c.databases.Load(participant); ok {
		if known := kept.(described); known.Identity != nil || time.Since(known.at) < branch.WithoutIdentity {
			return known.Database, nil
		}
	}
	if err := checkName(participant); err != nil {
		return nil, err
	}
	return describer{c}.Describe(ctx, participant)
}

type described struct {
	*branch.Database
	at time.Time
}

// An offering is what the cluster says about a participant.
type offering struct {
	branch.Database
	Carried    *branch.Offer
	NotCarried string `json:"not_carried"`
}

// askForOffer keeps the description of the database, which knows the connections that are checked.
func (c *Client) askForOffer(participant string) {
	var all []*offering
	if c.link.Inquire(&all, participant) == nil && len(all) == 1 && all[0] != nil {
		c.offers.Hear(participant, all[0].Carried, all[0].NotCarried)
	}
}

type describer struct{ *Client }

func (c describer) Describe(ctx context.Context, participant string) (*branch.Database, error) {
	var all []*offering
	if _, err := c.link.Begin(ctx, &all, participant); err != nil {
		return nil, public(err)
	}
	for _, known := range all {
		if known != nil && (known.Kind == "postgres" || known.Kind == "mariadb") {
			c.offers.Hear(participant, known.Carried, known.NotCarried)
			c.databases.Store(participant, described{&known.Database, time.Now()})
			return &known.Database, nil
		}
	}
	return nil, refusedf("%s cannot use your own transaction: use Add", participant)
}

// request returns the commit request of a sealed transaction.
func (t *Transaction) request(wait string) *cluster.Exchange {
	return &cluster.Exchange{
		Call: cluster.CallCommit, Path: "/v1/transactions/" + t.id + "/commit", Txn: t.id, Body: t.document(wait),
		Patience: t.client.link.Patience, HoldsLocks: t.votes.Carried != nil || len(t.preparedParts()) > 0, InDoubt: t.votes.isInDoubt,
	}
}

// commit commits all parts of a sealed transaction, or none. It returns their results.
func (c *Client) commit(ctx context.Context, t *Transaction) (json.RawMessage, error) {
	if len(t.parts) == 0 && t.attempt == nil && !t.isBound {
		return nil, nil
	}
	e := t.request("")
	a, err := publicly(c.link.Send(ctx, e))
	if err == nil && a.Code == cluster.CodeDown {
		c.databases.Clear()
		outcome := Aborted
		if e.InDoubt {
			// An earlier request may still be on its way.
			if outcome, err = c.Abort(ctx, t.id, t.preparedParts()...); as[*UnknownError](err) != nil {
				return nil, err
			} else if err != nil {
				return nil, public(e.UnlessInDoubt(err))
			}
		}
		if outcome == Aborted {
			return nil, &UnavailableError{slices.Sorted(maps.Keys(t.parts)), a.Reason, a.Explain()}
		}
		e.HoldsLocks = false
		a, err = publicly(c.link.Send(ctx, e))
	}
	if err != nil {
		return nil, err
	}
	if a.Status < 300 {
		if t.attempt != nil {
			t.attempt.Follow(ctx, a.Next)
		}
		return a.Results, nil
	}
	if a.Status != 409 {
		c.link.ForgetClock() // The id may be the reason.
		if e.InDoubt {
			return nil, &UnknownError{ID: t.id, Answer: a.Body, ClusterReason: a.Reason, message: a.Explain()}
		}
	}
	if (a.Reason == cluster.ReasonBadResult || a.Code == cluster.CodeMalformed) && (t.isCall || t.localAt != "") {
		return nil, tookEffect{refusedf("the cluster refuses the commit request: %.200s", a.Detail)}
	}
	refused := refusalOf(a.Refusal())
	refused.isConflict = a.Retry == "new-transaction"
	return nil, refused
}
