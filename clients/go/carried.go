package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"triumvir.dev/triumvir/internal/branch"
	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
	"triumvir.dev/triumvir/internal/tasks"
)

// The steps are in docs/internals/carried-votes.md.

const (
	votersMax = 3
	// The connections wait so long for the record, and for the commits. Then the adapters commit.
	stepMax = time.Second
	// A transaction that is known to be committed waits so long until the adapters have applied the rest.
	applyMax = 2 * time.Second
)

// votes has what the commit requests of a transaction say about its votes.
type votes struct {
	Carried    *carriedVotes `json:"carried,omitempty"`
	NotCarried string        `json:"not_carried,omitempty"`

	isInDoubt bool // whether the request for the record may have arrived
}

type carriedVotes struct {
	Voters string `json:"voters"`
	Locks  string `json:"locks"`
	Proved bool   `json:"proved"`
}

// vote prepares the branches in the registered databases. It returns them if their votes are proved, and they then
// still have their connections.
func (t *Transaction) vote(ctx context.Context) ([]branch.Voter, error) {
	voters, why := t.findVoters()
	if voters == nil {
		t.votes.NotCarried = why
		return nil, t.prepare(ctx)
	}
	digits, locks := make([]string, 0, votersMax), make([]string, 0, votersMax)
	for _, voter := range voters {
		digits, locks = append(digits, voter.Offer.Voter), append(locks, voter.Offer.Lock)
		t.parts[voter.Participant] = preparedFields
	}
	slices.Sort(digits)
	all, independent := strings.Join(digits, ""), branch.Independent(ctx)
	failures := tasks.AtOnce(len(voters), func(i int) error { return voters[i].Vote(independent, all) })
	if err := cmp.Or(cmp.Or(failures...), ctx.Err()); err != nil {
		return nil, err
	}
	for _, voter := range voters {
		if voter.Unproved != "" {
			t.votes.NotCarried = voter.Participant + ": " + voter.Unproved
		}
	}
	t.votes.Carried = &carriedVotes{all, strings.Join(locks, ","), t.votes.NotCarried == ""}
	if !t.votes.Carried.Proved {
		t.closeBranches(ctx)
		return nil, nil
	}
	return voters, nil
}

// findVoters returns all branches in the order of their names, or else why their votes cannot be carried. That is
// empty if no word is needed.
func (t *Transaction) findVoters() (voters []branch.Voter, why string) {
	switch {
	case len(t.prepared) == 0:
		return nil, ""
	case t.attempt != nil:
		return nil, "the transaction is a step of a saga"
	case len(t.parts) > len(t.branches) || len(t.starts)+len(t.signals) > 0:
		return nil, "the transaction has a part, or starts or signals a saga"
	case len(t.branches) > votersMax:
		return nil, "the transaction has more than 3 databases"
	case !t.isPrompt:
		return nil, "an earlier attempt may have been too slow"
	}
	voters = make([]branch.Voter, 0, len(t.branches))
	for name, shared := range t.branches {
		if shared.Ledger != nil {
			return nil, ""
		}
		// Each database is looked up, so that all offers are renewed together.
		if offer, lack := t.client.offers.Get(name); offer != nil && shared.CanVote() {
			voters = append(voters, branch.Voter{Shared: shared, Offer: offer, Offers: &t.client.offers})
		} else if lack != "" {
			why = name + ": " + lack
		}
	}
	if len(voters) < len(t.branches) {
		return nil, why
	}
	slices.SortFunc(voters, func(a, b branch.Voter) int { return strings.Compare(a.Participant, b.Participant) })
	return voters, ""
}

// carry commits the branches whose votes are proved, and lets their connections go. Unless a branch is committed, it
// returns the phase committing, and the commit request must follow.
func (t *Transaction) carry(ctx context.Context, voters []branch.Voter) (phase, error) {
	count := 0
	if t.record(ctx) {
		count = commitHere(context.WithoutCancel(branch.Independent(ctx)), voters)
	}
	if count == len(voters) {
		return committed, nil
	}
	if t.closeBranches(ctx); count == 0 {
		return committing, nil
	}
	// The transaction is committed, whether or not the cluster answers.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), applyMax)
	defer cancel()
	if a, err := t.client.link.Send(ctx, t.request("")); err == nil && a.Code == cluster.CodeEndedOtherwise {
		return unknown, &UnknownError{ID: t.id, Answer: a.Body, ClusterReason: a.Reason, message: a.Explain()}
	}
	return committed, nil
}

// record reports whether the cluster lets this process commit.
func (t *Transaction) record(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	e := t.request("recorded")
	a, err := t.client.link.Send(ctx, e)
	hasSucceeded := err == nil && a.Status < 300
	t.votes.isInDoubt = e.InDoubt || hasSucceeded
	return hasSucceeded && string(a.Outcome) == `"recorded"`
}

// commitHere returns how many branches it has committed for certain.
func commitHere(ctx context.Context, voters []branch.Voter) (count int) {
	limited, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	for _, err := range tasks.AtOnce(len(voters), func(i int) error { return voters[i].Commit(limited) }) {
		if err == nil {
			count++
		}
	}
	return count
}

// noResults returns what the adapters would have answered: prepared work has the result null.
func (t *Transaction) noResults(end phase) json.RawMessage {
	if end != committed {
		return nil
	}
	results := fields{}
	for name := range t.parts {
		results[name] = jsontext.Must(nil)
	}
	return jsontext.Must(results)
}
