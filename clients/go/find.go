package triumvir

import (
	"context"
	"fmt"
	"net/url"

	"triumvir.dev/triumvir/internal/cluster"
)

// A Search says which sagas [Saga.Find] returns. All fields are optional.
type Search struct {
	Prefix string           // the beginning of their keys
	Limit  int              // how many to return, at most 1,000. The default is 100
	After  *SagaDescription // the last saga of the previous page
}

// Find returns one page of the sagas of this kind, newest first, including those that have ended. After the last page,
// it returns none.
func (s *Saga) Find(ctx context.Context, search Search) ([]SagaDescription, error) {
	if err := checkWord("a saga's kind", s.kind); err != nil {
		return nil, err
	}
	query := url.Values{"kind": {s.kind}, "prefix": {search.Prefix}, "newest": {"true"}, "ended": {"true"}}
	if search.Limit != 0 {
		query.Set("limit", fmt.Sprint(search.Limit))
	}
	if last := search.After; last != nil {
		query.Set("after", last.Name)
		query.Set("after_millis", fmt.Sprint(last.StartedMillis))
	}
	e := &cluster.Exchange{
		Call: cluster.CallDescribe, Method: "GET", Path: "/v1/sagas?" + query.Encode(),
		Patience: s.client.link.Patience,
	}
	var answer struct{ Sagas []SagaDescription }
	err := s.client.fetch(ctx, e, &answer)
	return answer.Sagas, err
}
