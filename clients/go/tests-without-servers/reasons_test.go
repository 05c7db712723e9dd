package tests

import (
	"sync/atomic"
	"testing"

	"triumvir.dev/triumvir"
)

func TestTheReasonOfAProblem(t *testing.T) {
	_, err := throughGateway(t, triumvir.Config{}, func(passage) (int, string) {
		return 400, `{"retry": "no", "code": "TV0012", "reason": "of-a-later-server", "field": "claim", "detail": "unknown field"}`
	}).Saga("order").Schedules(t.Context())
	refused := err.(*triumvir.RefusedError)
	equal(t, []string{refused.ClusterReason, refused.Field}, []string{"of-a-later-server", "claim"})
}

// A new cluster answers like this until its feature level has risen.
func TestTheReasonOfAProblemThatIsRetried(t *testing.T) {
	const tooEarly = `{"retry": "same-request", "code": "TV0001", "reason": "feature-level"}`
	_, err := throughGateway(t, triumvir.Config{Patience: 1}, func(passage) (int, string) {
		return 503, tooEarly
	}).Saga("order").Schedules(t.Context())
	equal(t, err.(*triumvir.UnavailableError).ClusterReason, "feature-level")

	var hasRisen atomic.Bool
	must(throughGateway(t, triumvir.Config{}, func(passage) (int, string) {
		if !hasRisen.Swap(true) {
			return 503, tooEarly
		}
		return 200, `{"schedules": []}`
	}).Saga("order").Schedules(t.Context()))
}

func TestAStuckSagaSaysWhetherItsStepTookEffect(t *testing.T) {
	for stuck, want := range map[string]bool{`"no"`: false, `"no", "took_effect": true`: true} {
		own := throughGateway(t, triumvir.Config{}, func(passage) (int, string) { return 200, `{"state": "stuck", "stuck": ` + stuck + `}` })
		equal(t, must(own.Saga("order").Handle("1").Describe(t.Context())).TookEffect, want)
	}
}
