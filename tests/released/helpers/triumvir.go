// Commits work in several databases, all of it or none, through Triumvir.
//
// Copy this file into your service. It needs only Go's standard library.

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// The first pause before a repetition, and the longest one.
	pause    = 50 * time.Millisecond
	pauseMax = time.Second
	// A replica answers within 10 seconds.
	answerTimeout = 15 * time.Second
)

// Errors of PostgreSQL (SQLSTATE) after which the same work may succeed, such as a deadlock, a lock
// timeout or a restart of the server.
var mayPass = regexp.MustCompile(`^(08|40|53|55P03|57P0)`)

var (
	// ErrRefused means that Triumvir does not confirm the commit, and the same request would not
	// help.
	ErrRefused = errors.New("refused")
	// ErrConflict means that the transaction is aborted. The same work may succeed in a new one.
	ErrConflict = errors.New("aborted by a conflict")
	// ErrUnknown means that the transaction may be committed: no answer came in time, or it leaves
	// this open. Before you do the same work again, ask Abort about the last id that it was given.
	ErrUnknown = errors.New("the outcome is unknown")
)

// Transaction has the id, and by participant the statement that ends the work there, in place of
// COMMIT.
type Transaction struct {
	ID      string
	Prepare map[string]string
	// By participant, First follows BEGIN, and Last replaces COMMIT. Between them, PostgreSQL refuses
	// a stray COMMIT. Prepare has no such guard.
	First, Last map[string]string
}

type participant struct {
	Name, Prepare string
	First, Last   []string
}

// Triumvir calls the replicas of a cluster.
type Triumvir struct {
	replicas []string
	current  atomic.Uint32
	scheme   string
	client   *http.Client
}

// New takes the HTTP addresses of all replicas, such as 127.0.0.1:7501. If the cluster is encrypted,
// credentials is the folder with the certificate of this application, else it is empty.
func New(replicas []string, credentials string) (*Triumvir, error) {
	if credentials == "" {
		return &Triumvir{replicas: replicas, scheme: "http", client: &http.Client{}}, nil
	}
	own, err := tls.LoadX509KeyPair(
		filepath.Join(credentials, "tls.crt"), filepath.Join(credentials, "tls.key"))
	if err != nil {
		return nil, err
	}
	authority, err := os.ReadFile(filepath.Join(credentials, "ca.crt"))
	if err != nil {
		return nil, err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	config := &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: trusted}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	return &Triumvir{replicas: replicas, scheme: "https", client: client}, nil
}

// The part of an answer that the application needs.
type answer struct {
	status       int
	ID           string `json:"id"`
	Participants []participant
	Applied      string
	Retry        string
	Detail       string
	Next         string
}

func (a answer) as(kind error) error {
	return fmt.Errorf("%w: %s (status %d; %s)", kind, a.Detail, a.status, a.Next)
}

// Replicas returns the addresses in the variable REPLICAS. By default, they are those of `triumvir dev`.
func Replicas() []string {
	addresses := os.Getenv("REPLICAS")
	if addresses == "" {
		addresses = "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"
	}
	return strings.Split(addresses, ",")
}

// Transact does the work and commits it at all participants, or at none. If a failure may pass, it
// does the work again with a new transaction, until the context ends. The others are the parts of
// participants that do their work themselves, for example
//
//	map[string]any{"at": "events", "publish": []any{map[string]any{"to": "orders.created", "data": 42}}}
func (t *Triumvir) Transact(
	ctx context.Context, participants []string, work func(Transaction) error, others ...map[string]any,
) error {
	firstAttempt, wait := "", pause
	for {
		transaction, err := t.Begin(ctx, participants)
		if err != nil {
			return err
		}
		if firstAttempt == "" {
			firstAttempt = transaction.ID
		}
		if err = work(transaction); err == nil {
			err = t.Commit(ctx, transaction.ID, participants, firstAttempt, others...)
		}
		if err == nil || errors.Is(err, ErrUnknown) {
			return err
		}
		if !errors.Is(err, ErrConflict) {
			// This attempt is over. Tell the participants to undo their part, even if the
			// context has ended. If no replica answers, they do it after 30 seconds.
			undo, cancel := context.WithTimeout(context.Background(), answerTimeout)
			_, _ = t.Abort(undo, transaction.ID, participants)
			cancel()
		}
		// The drivers pgx and lib/pq have errors with this method.
		var refused interface{ SQLState() string }
		again := errors.Is(err, ErrConflict) ||
			errors.As(err, &refused) && mayPass.MatchString(refused.SQLState())
		if !again {
			return err
		}
		log.Printf("doing the work again: %v", err)
		if !sleep(ctx, &wait) {
			return err
		}
	}
}

// Begin draws the id of a new transaction.
func (t *Triumvir) Begin(ctx context.Context, participants []string) (Transaction, error) {
	got, err := t.post(ctx, "", map[string]any{"participants": participants})
	if err != nil {
		return Transaction{}, err
	}
	if got.status != http.StatusOK {
		return Transaction{}, got.as(ErrRefused)
	}
	transaction := Transaction{got.ID, map[string]string{}, map[string]string{}, map[string]string{}}
	for _, one := range got.Participants {
		transaction.Prepare[one.Name] = one.Prepare
		transaction.First[one.Name] = strings.Join(one.First, "; ")
		transaction.Last[one.Name] = strings.Join(one.Last, "; ")
	}
	return transaction, nil
}

// Commit commits the prepared work at the participants, and the parts of the others. firstAttempt is
// the id under which the same work was first tried.
func (t *Triumvir) Commit(
	ctx context.Context, id string, participants []string, firstAttempt string, others ...map[string]any,
) error {
	parts := append([]map[string]any{}, others...)
	for _, name := range participants {
		parts = append(parts, map[string]any{"at": name, "prepared": true})
	}
	body := map[string]any{"parts": parts, "first_attempt": firstAttempt}
	got, err := t.post(ctx, "/"+id+"/commit", body)
	switch {
	case err != nil:
		return err
	case got.status == http.StatusOK || got.status == http.StatusAccepted:
		return nil
	// 409 means that the transaction is aborted.
	case got.status != http.StatusConflict && got.Applied != "not-applied":
		return got.as(ErrUnknown)
	case got.Retry == "new-transaction":
		return got.as(ErrConflict)
	}
	return got.as(ErrRefused)
}

// Abort aborts a transaction unless it is committed. It returns "aborted" or "committed". Triumvir
// forgets that after an hour, and then the result is "expired".
func (t *Triumvir) Abort(ctx context.Context, id string, participants []string) (string, error) {
	got, err := t.post(ctx, "/"+id+"/abort", map[string]any{"participants": participants})
	if err != nil {
		return "", err
	}
	switch got.status {
	case http.StatusOK:
		return "aborted", nil
	case http.StatusConflict:
		return "committed", nil
	case http.StatusGone:
		return "expired", nil
	}
	return "", got.as(ErrRefused)
}

// Sends a request to one replica after another until the answer is final. That is safe: Triumvir
// applies a request once, however often it is sent.
func (t *Triumvir) post(ctx context.Context, path string, body any) (answer, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return answer{}, err
	}
	wait, inDoubt := pause, false
	for {
		current := t.current.Load()
		replica := t.replicas[int(current)%len(t.replicas)]
		got, err := t.postTo(ctx, t.scheme+"://"+replica+"/v1/transactions"+path, text)
		var wrong *url.Error
		if errors.As(err, &wrong) && wrong.Op == "parse" {
			// The address is none.
			return answer{}, err
		}
		if err != nil {
			// A replica that has crashed may have forwarded the request before.
			got = answer{Retry: "same-request", Detail: err.Error()}
		}
		// A refusal says nothing about the requests before it.
		if inDoubt {
			got.Applied = "unknown"
		}
		if got.Retry != "same-request" {
			return got, nil
		}
		inDoubt = got.Applied != "not-applied"
		log.Printf("asking another replica than %s: %s", replica, got.Detail)
		t.current.CompareAndSwap(current, current+1)
		if !sleep(ctx, &wait) {
			return answer{}, got.as(ErrUnknown)
		}
	}
}

func (t *Triumvir) postTo(ctx context.Context, address string, body []byte) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := t.client.Do(request)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	got := answer{status: response.StatusCode}
	err = json.NewDecoder(response.Body).Decode(&got)
	return got, err
}

// Waits, and makes the next wait longer. Returns false if the context has ended.
func sleep(ctx context.Context, wait *time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(*wait):
		if *wait *= 2; *wait > pauseMax {
			*wait = pauseMax
		}
		return true
	}
}
