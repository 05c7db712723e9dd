package branch

import (
	"cmp"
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

// CanVote reports whether the branch is real work in PostgreSQL or MariaDB.
func (s *Shared) CanVote() bool {
	m, isMySQL := s.dialect.(*mysql)
	_, isPostgres := s.dialect.(postgres)
	return isPostgres || isMySQL && m.server == "mariadb"
}

// Lack returns why the session cannot carry the vote, or "".
func (v *Voter) Lack(ctx context.Context) (lack string, _ error) {
	if earlier, holds := v.Offers.checked(v.Participant); holds {
		return earlier, nil
	} else if v.Offer.Check == "" {
		return "", nil
	}
	v.busy <- struct{}{}
	defer v.Yield()
	rows, err := v.conn.Exec(ctx, v.Offer.Check)
	if err == nil && rows > 0 {
		// For a query, some drivers prepare a statement, which fails behind a pooler.
		if err = v.exec(ctx, "SAVEPOINT triumvir_check"); err == nil {
			lack, _ = v.conn.Ask(ctx, v.Offer.Check)
			lack = cmp.Or(lack, "the role of the session lacks a right")
			err = v.exec(ctx, "ROLLBACK TO triumvir_check; RELEASE triumvir_check")
		}
	}
	if err != nil {
		return "", v.interrupted(ctx, v.explainEnd(err))
	}
	v.Offers.setChecked(v.Participant, lack)
	return lack, nil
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
	if v.hasVoted = err == nil; err != nil && v.Kind != "postgres" {
		// The session may have the short timeout of the vote.
		v.WasLost = codeOf(err) == ""
		v.release(false)
	}
	return v.explainEnd(err)
}

func (v *Voter) sendVote(ctx context.Context) error {
	if m, ok := v.dialect.(*mysql); ok && m.hasOwnTimeout {
		return execLingering(ctx, v.conn, compound(v.fill(v.Offer.Vote)))
	} else if ok {
		return execLingering(ctx, v.conn, compound(mysqlRestore, v.fill(v.Offer.Vote)))
	}
	p := postgres{v.Branch}
	if err := p.guardAgain(ctx); err != nil {
		return err
	}
	return v.exec(ctx, "CLOSE "+p.guard()+"; "+v.fill(v.Offer.Vote))
}

// doWithoutProof returns nil if the work is prepared although the vote has failed.
func (v *Voter) doWithoutProof(ctx context.Context, failure error) error {
	switch code := codeOf(failure); {
	case code == "" && (ctx.Err() != nil || Transient(failure, true)):
		return failure
	case code != "" && code == v.Offer.Unproved:
		v.Unproved = noLock
		v.Offers.spoil(v.Participant, v.Offer, noLock)
	case v.Offer.VoteUnproved != "" && v.exec(ctx, v.fill(v.Offer.VoteUnproved)) == nil:
		v.Unproved = "the marker was refused: " + failure.Error()
		v.Offers.setChecked(v.Participant, v.Unproved)
	case code == "":
		// The driver may hide the code that says that the offer is outdated.
		v.Offers.spoil(v.Participant, v.Offer, "a vote has failed: "+failure.Error())
		return failure
	default:
		return failure
	}
	return nil
}

// codeOf returns the SQLSTATE of PostgreSQL or the number of MariaDB, and "" for an error that has neither.
func codeOf(err error) string {
	if number := mysqlNumber(err); number != 0 {
		return strconv.Itoa(number)
	}
	return sqlState(err)
}

// Accept reports whether the acceptance is stored. Otherwise the connection is closed.
func (v *Voter) Accept(ctx context.Context) bool {
	v.busy <- struct{}{}
	defer v.Yield()
	_, err := execDetached(ctx, v.conn, v.fill(message(v.Offer.Accept)), false)
	if err != nil {
		v.release(false)
	}
	return err == nil
}

// Commit commits the prepared work, and lets the connection go. After an error, the work may be committed.
func (v *Voter) Commit(ctx context.Context) (err error) {
	v.busy <- struct{}{}
	defer v.Yield()
	if v.Kind == "postgres" {
		_, err = execDetached(ctx, v.conn, v.fill(v.Offer.Commit), false)
	} else {
		_, err = v.conn.Exec(ctx, compound(v.fill(v.Offer.Commit)))
	}
	v.release(err == nil)
	return err
}
