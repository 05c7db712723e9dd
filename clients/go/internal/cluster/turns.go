package cluster

import (
	"context"
	"time"

	"triumvir.dev/triumvir/internal/jsontext"
)

const (
	// For so long at most, a replica holds back the answer about a turn.
	turnWait = 20 * time.Second
	// A turn that is not given back lapses, so its end need not hold the caller up for long.
	turnEndTimeout = time.Second
)

// TakeTurn waits until no earlier turn shares a participant, and returns the function that ends this one. A turn is
// only advice, so the caller goes on whatever the answer is.
func (l *Link) TakeTurn(ctx context.Context, participants []string, patience time.Duration) (end func()) {
	path, body, patience := "/v1/turns/"+RandomID(), Naming(participants), max(0, patience)
	body["wait_millis"] = jsontext.Must(patience.Milliseconds())
	_, _ = l.Send(ctx, &Exchange{Call: callTurn, Method: "PUT", Path: path, Body: jsontext.Must(body), Wait: min(patience, turnWait)})
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), turnEndTimeout)
		defer cancel()
		_, _ = l.Send(ctx, &Exchange{Call: callTurn, Method: "DELETE", Path: path})
	}
}
