package tests

// Runs the cases of carried votes that all packages share. The file explains itself. The databases and the cluster are
// scripted, and the time is simulated.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"triumvir.dev/triumvir"
)

// MySQLError has the name and the field of that of go-sql-driver/mysql.
type MySQLError struct{ Number uint16 }

func (e *MySQLError) Error() string { return fmt.Sprint("error ", e.Number) }

// A ballot is one case, and its cluster.
type ballot struct {
	Name, Result string
	Databases    []string
	Answers      map[string]string
	Sends        [][]string

	t       *testing.T
	client  *triumvir.Client
	drivers []*voter
	onSend  func(step string)

	mu      sync.Mutex
	id      string
	sent    []string
	failure error // of the first statement that has failed
	begins  int
}

// note returns the answer to a step.
func (b *ballot) note(step string) string {
	if b.onSend != nil {
		b.onSend(step)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.sent, step) || regexp.MustCompile(`\d`).MatchString(step) {
		b.sent = append(b.sent, step)
	}
	return b.Answers[step]
}

func (b *ballot) voters() (voters string) {
	for i := range b.Databases {
		voters = fmt.Sprintf("%03d", 9-i) + voters
	}
	return voters
}

// A voter is a driver, and its connection.
type voter struct {
	*ballot
	number       int
	isHeld       bool
	hasCommitted bool
	wasLost      bool
}

func (v *voter) Acquire(Context) (triumvir.Conn, error) {
	v.isHeld, v.hasCommitted, v.wasLost = true, false, false
	return v, nil
}

func (v *voter) isMariaDB() bool { return v.Databases[v.number] == "mariadb" }
func (v *voter) Key() any        { return v }

// Ask returns the server, its autocommit, and the empty identity.
func (v *voter) Ask(Context, string) (string, error) { return "mariadb/1/", nil }

func (v *voter) Release(keep bool) {
	equal(v.t, v.isHeld, true)
	v.isHeld = false
	if v.isMariaDB() && !keep && !v.wasLost {
		v.note(fmt.Sprint("close ", v.number))
	} else if v.isMariaDB() {
		equal(v.t, keep, v.hasCommitted)
	}
}

// stepOf also checks that a message has the whole step, and nothing that does not belong there.
func (v *voter) stepOf(text string) string {
	form := map[string]string{"vote": "BEGIN NOT ATOMIC SET [^;]+; %s; more; END", "commit": "BEGIN NOT ATOMIC assert; %s; END"}
	for step, pattern := range form {
		if regexp.MustCompile("^" + fmt.Sprintf(pattern, step+" "+v.id+" "+v.voters()) + "$").MatchString(text) {
			return step
		}
	}
	if strings.Contains(text, "PREPARE") {
		return "prepare"
	}
	return ""
}

func (v *voter) Exec(ctx Context, text string) (int64, error) {
	equal(v.t, v.isHeld, true)
	step := v.stepOf(text)
	switch {
	case v.wasLost:
		return 0, io.ErrUnexpectedEOF
	case step == "":
		equal(v.t, strings.Contains(text, "XA ROLLBACK"), false)
		return 1, nil
	}
	var err error
	answer := v.note(fmt.Sprint(step, " ", v.number))
	time.Sleep(time.Millisecond) // The statements that are sent at once all arrive before the first answer.
	switch {
	case answer == "":
		v.hasCommitted = step == "commit"
		return 1, ctx.Err()
	case answer == "silent":
		<-ctx.Done()
		err = ctx.Err()
	case answer == "panic":
		panic("a bug")
	case answer == "lost":
		err, v.wasLost = io.ErrUnexpectedEOF, true
	case answer == "uncoded":
		err = errOutOfStock
	default:
		err = &MySQLError{map[string]uint16{"unproved": 1231, "error": 1105}[answer]}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.failure = cmp.Or(v.failure, err)
	return 0, err
}

func (b *ballot) describe(name string) map[string]any {
	number := must(strconv.Atoi(name))
	const values = " {txn} {voters}"
	offer := map[string]any{
		"voter": fmt.Sprintf("%03d", 9-number), "vote": []string{"vote" + values, "more"}, "unproved": "1231",
		"commit": []string{"assert", "commit" + values}, "lock": "1" + name,
	}
	said := map[string]any{"kind": b.Databases[number], "identity": map[string]string{"query": "name", "value": ""}}
	switch b.Answers["offer "+name] {
	case "lacks":
		said["not_carried"] = "no offer"
	case "":
		said["carried"] = offer
	}
	return said
}

// outcomes has the answers to commit requests.
var outcomes = map[string]scriptedAnswer{
	"recorded":        {Status: 200, Body: `{"outcome": "recorded", "results": {}}`},
	"committed":       {Status: 200, Body: `{"outcome": "committed", "results": {}}`},
	"aborted":         {Status: 409, Body: `{"code": "TV0030", "applied": "not-applied", "retry": "new-transaction", "cause": {"participant": "0"}}`},
	"unknown":         {Status: 504, Body: `{"code": "TV0003", "applied": "unknown", "retry": "same-request"}`},
	"ended-otherwise": {Status: 500, Body: `{"code": "TV0047", "applied": "unknown", "retry": "no"}`},
	"forbidden":       {Status: 403, Body: `{"code": "TV0053", "applied": "not-applied", "retry": "no"}`},
}

func (b *ballot) answer(r *http.Request) scriptedAnswer {
	var body struct {
		Participants []string
		Parts        []struct{ Prepared any }
		Wait         string
		NotCarried   *string `json:"not_carried"`
		Carried      *struct {
			Voters, Locks string
			Proved        bool
		}
	}
	must(0, json.NewDecoder(r.Body).Decode(&body))
	switch path.Base(r.URL.Path) {
	case "transactions":
		said := []any{}
		for _, name := range body.Participants {
			equal(b.t, r.URL.RawQuery, "carries=true")
			b.mu.Lock()
			said, b.begins = append(said, b.describe(name)), b.begins+1
			b.mu.Unlock()
		}
		id := fmt.Sprintf("00000000-0001-7000-8000-%012x", newRow())
		return scriptedAnswer{Status: 200, Body: string(must(json.Marshal(map[string]any{"id": id, "participants": said})))}
	case "abort":
		b.note("abort")
		return scriptedAnswer{Status: 200, Body: `{"outcome": "aborted"}`}
	}
	step, usual := "request", "committed"
	switch {
	case body.Carried == nil:
		equal(b.t, body.NotCarried != nil, true)
	case !body.Carried.Proved:
		step = "ask"
	case body.Wait == "recorded":
		step, usual = "record", "recorded"
	default:
		step = "hand over"
	}
	equal(b.t, len(body.Parts), len(b.Databases))
	equal(b.t, body.Wait != "", step == "record")
	if body.Carried != nil {
		equal(b.t, body.Carried.Voters, b.voters())
		equal(b.t, body.Carried.Locks, "10,11,12"[:3*len(b.Databases)-1])
		equal(b.t, body.NotCarried == nil, body.Carried.Proved)
		equal(b.t, slices.ContainsFunc(body.Parts, func(part struct{ Prepared any }) bool { return part.Prepared != true }), false)
	}
	return outcomes[cmp.Or(b.note(step), usual)]
}

func (b *ballot) RoundTrip(r *http.Request) (*http.Response, error) {
	answer := b.answer(r)
	if answer.Status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: answer.Status, Body: io.NopCloser(strings.NewReader(answer.Body.(string)))}, nil
}

func (b *ballot) start(t *testing.T) *ballot {
	b.t = t
	registered := map[string]any{}
	for i := range b.Databases {
		b.drivers = append(b.drivers, &voter{ballot: b, number: i})
		registered[fmt.Sprint(i)] = b.drivers[i]
	}
	b.client = must(triumvir.New(triumvir.Config{Databases: registered, Transport: b, Patience: 5 * time.Second}))
	return b
}

// attempt runs one, and checks its result and what it has sent.
func (b *ballot) attempt(ctx Context) {
	b.t.Helper()
	b.sent, b.failure = nil, nil
	hooks := 0
	err := b.client.Begin(ctx, "", func(ctx Context, txn *Transaction) error {
		b.id = txn.ID()
		for i := range b.Databases {
			ok(b.t, txn.In(ctx, fmt.Sprint(i), func(Context) error { return nil }))
		}
		return txn.OnCommit(func() { hooks++ })
	})
	synctest.Wait()
	result := strings.Replace(resultOf(err), "conflict", "aborted", 1)
	if b.failure != nil && errors.Is(err, b.failure) {
		result = "failed"
	}
	contains(b.t, result, b.Result+"$")
	equal(b.t, hooks, map[bool]int{true: 1}[err == nil])
	b.checkSends()
}

func (b *ballot) checkSends() {
	b.t.Helper()
	equal(b.t, slices.ContainsFunc(b.drivers, func(v *voter) bool { return v.isHeld }), false)
	sorted := func(steps []string) []string { return slices.Sorted(slices.Values(steps)) }
	equal(b.t, sorted(b.sent), sorted(slices.Concat(b.Sends...)))
	for i, group := range b.Sends {
		for _, step := range group {
			for _, later := range slices.Concat(b.Sends[i+1:]...) {
				if !strings.HasPrefix(later, "close") && slices.Index(b.sent, later) < slices.Index(b.sent, step) {
					b.t.Errorf("%s has come before %s: %q", later, step, b.sent)
				}
			}
		}
	}
}

// expect takes groups that are divided by semicolons, and their steps by commas.
func (b *ballot) expect(result, sends string) *ballot {
	b.Result, b.Sends = result, nil
	for group := range strings.SplitSeq(sends, "; ") {
		b.Sends = append(b.Sends, strings.Split(group, ", "))
	}
	return b
}

func newBallot(t *testing.T, answers map[string]string) *ballot {
	return (&ballot{Databases: []string{"mariadb", "mariadb"}, Answers: answers}).start(t)
}

const (
	whenCarried = "vote 0, vote 1; record; commit 0, commit 1"
	asUsual     = "prepare 0, prepare 1; close 0, close 1; request"
)

func TestTheSharedCasesOfCarriedVotes(t *testing.T) {
	var shared struct{ Cases []*ballot }
	ok(t, json.Unmarshal(must(os.ReadFile("../../carried.json")), &shared))
	equal(t, len(shared.Cases) > 0, true)
	for _, b := range shared.Cases {
		t.Run(b.Name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { b.start(t).attempt(t.Context()) }) })
	}
}

func TestMoreCasesOfCarriedVotes(t *testing.T) {
	const voted = "vote 0, vote 1; "
	for name, c := range map[string]struct {
		answers       map[string]string
		result, sends string
	}{
		"a silent record": {map[string]string{"record": "silent"}, "committed", voted + "record; close 0, close 1; hand over"},
		"a silent commit": {map[string]string{"commit 1": "silent", "hand over": "silent"}, "committed", whenCarried + "; close 1; hand over"},
		"a refusal after the record": {
			map[string]string{"commit 0": "lost", "commit 1": "lost", "hand over": "forbidden"}, "unknown", whenCarried + "; hand over; abort",
		},
		"a refusal of both requests": {
			map[string]string{"record": "forbidden", "hand over": "forbidden"}, "refused", voted + "record; close 0, close 1; hand over; abort",
		},
		"a driver without codes": {map[string]string{"vote 0": "uncoded"}, "failed", voted + "close 0, close 1; abort"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newBallot(t, c.answers).expect(c.result, c.sends).attempt(t.Context()) })
		})
	}
}

func TestACallerWhoGivesUpWhileVotesAreCarried(t *testing.T) {
	for at, want := range map[string][2]string{
		"vote 1":   {"context canceled", "vote 0, vote 1; close 0, close 1; abort"},
		"record":   {"is aborted: context canceled", "vote 0, vote 1; record; close 0, close 1; abort"},
		"commit 0": {"committed", whenCarried},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			b := newBallot(t, map[string]string{at: map[string]string{"record": "silent"}[at]})
			b.onSend = func(step string) {
				if step == at {
					cancel()
				}
			}
			b.expect(want[0], want[1]).attempt(ctx)
		})
	}
}

func TestADriverThatPanicsAfterTheRecordRollsNothingBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := (&ballot{Databases: []string{"mariadb"}, Answers: map[string]string{"commit 0": "panic"}}).start(t)
		b.expect("", "vote 0; record; commit 0; close 0; abort")
		defer func() { equal(t, recover(), "a bug"); b.checkSends() }()
		b.attempt(t.Context())
	})
}

func TestOffersAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := (&ballot{Databases: []string{"mariadb"}, Answers: map[string]string{"offer 0": "lacks"}}).start(t), t.Context()
		const carried, usual = "vote 0; record; commit 0", "prepare 0; close 0; request"
		after := func(pause time.Duration, answers map[string]string, sends string, begins int) {
			t.Helper()
			time.Sleep(pause)
			b.Answers = answers
			b.expect("committed", sends).attempt(ctx)
			equal(t, b.begins, begins)
		}
		after(0, b.Answers, usual, 1)
		after(0, nil, usual, 1)
		after(2*time.Second, nil, usual, 2) // It does not wait for the new offer.
		after(0, nil, carried, 2)
		after(9*time.Second, nil, carried, 2)
		after(0, map[string]string{"vote 0": "unproved"}, "vote 0; close 0; ask", 2)
		after(2*time.Second, nil, usual, 3)
		after(0, nil, carried, 3)
		after(time.Minute, nil, carried, 4)
	})
}
