package branch

import (
	"context"
	"strconv"
	"strings"
)

const noLock = "the connection has not found the adapter's lock, or the server's settings have changed"

// A Voter is a sealed branch whose vote this process carries. The rules are in docs/internals/carried-votes.md.
type Voter struct {
	*Shared
	Offer  *Offer
	Offers *Offers

	Unproved string // why Vote has prepared the work without a proof
	voters   string
}

// CanVote reports whether the branch is real work in MariaDB.
func (s *Shared) CanVote() bool {
	m, isMySQL := s.dialect.(*mysql)
	return isMySQL && m.server == "mariadb"
}

func (v *Voter) fill(statements message) string {
	return strings.ReplaceAll(strings.ReplaceAll(string(statements), "{txn}", v.Txn), "{voters}", v.voters)
}

// Vote is [Shared.Prepare], but keeps the connection. If it succeeds, nothing in this process rolls the work back.
func (v *Voter) Vote(ctx context.Context, voters string) error {
	v.busy <- struct{}{}
	defer v.Yield()
	ctx, cancel := Outlasting(ctx)
	defer cancel()
	v.voters = voters
	err := v.sendVote(ctx)
	if err != nil {
		err = v.doWithoutProof(ctx, err)
	}
	if v.hasVoted = err == nil; err != nil {
		// The session may have the short timeout of the vote.
		v.WasLost = mysqlNumber(err) == 0
		v.release(false)
	}
	return v.explain(err)
}

func (v *Voter) sendVote(ctx context.Context) error {
	if v.dialect.(*mysql).hasOwnTimeout {
		return execLingering(ctx, v.conn, compound(v.fill(v.Offer.Vote)))
	}
	return execLingering(ctx, v.conn, compound(mysqlRestore, v.fill(v.Offer.Vote)))
}

// doWithoutProof returns nil if the work is prepared although the vote has failed.
func (v *Voter) doWithoutProof(ctx context.Context, failure error) error {
	switch number := mysqlNumber(failure); {
	case number != 0 && strconv.Itoa(number) == v.Offer.Unproved:
		v.Unproved = noLock
		v.Offers.spoil(v.Participant, v.Offer, noLock)
		return nil
	case number == 0 && ctx.Err() == nil && !Transient(failure, true):
		// The driver may hide the number that says that the offer is outdated.
		v.Offers.spoil(v.Participant, v.Offer, "a vote has failed: "+failure.Error())
	}
	return failure
}

// Commit commits the prepared work, and lets the connection go. After an error, the work may be committed.
func (v *Voter) Commit(ctx context.Context) error {
	v.busy <- struct{}{}
	defer v.Yield()
	_, err := v.conn.Exec(ctx, compound(v.fill(v.Offer.Commit)))
	v.release(err == nil)
	return err
}
