package tests

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

// The sentences here are those of released servers, and must never change.

func TestTheReasonsOfProblems(t *testing.T) {
	for _, c := range []struct {
		status              int
		code, given, detail string
		reason, field       string
	}{
		{400, "TV0012", "", "unknown field `claim`, expected `steps` or `within_millis` at line 1 column 8", "unknown-field", "claim"},
		{400, "TV0012", "", "steps[0].kind: unknown variant `local`, expected one of `step`, `call`, `wait`", "unknown-variant", "local"},
		{404, "TV0012", "", "/v1/schedules/order does not exist", "unknown-path", ""},
		{400, "TV0012", "", "`result` has a duplicate key", "bad-result", ""},
		{400, "TV0012", "", "the body is no JSON", "", ""},
		{429, "TV0065", "", "cart/1: its queue is full: it holds 256 signals with 64 KiB at most", "queue-full", ""},
		{429, "TV0065", "", "cart/1: it is about to end, and the signal can only then start a new one", "saga-ending", ""},
		{400, "TV0012", "of-a-later-server", "unknown field `claim`", "of-a-later-server", ""},
	} {
		_, err := throughGateway(t, triumvir.Config{}, func(passage) (int, string) {
			return c.status, fmt.Sprintf(`{"retry": "no", "code": %q, "reason": %q, "detail": %q}`, c.code, c.given, c.detail)
		}).Saga("order").Schedules(t.Context())
		refused := err.(*triumvir.RefusedError)
		equal(t, []string{refused.ClusterReason, refused.Field}, []string{c.reason, c.field})
	}
}

func TestTheReasonOfAProblemThatIsRetried(t *testing.T) {
	_, err := throughGateway(t, triumvir.Config{Patience: 1}, func(passage) (int, string) {
		return 503, `{"retry": "same-request", "code": "TV0001", "detail": "schedules: all replicas must be upgraded, and answer once"}`
	}).Saga("order").Schedules(t.Context())
	equal(t, err.(*triumvir.UnavailableError).ClusterReason, "feature-level")
}

func TestAStuckSagaSaysWhetherItsStepTookEffect(t *testing.T) {
	for stuck, want := range map[string]bool{`"no. The step itself has taken effect"`: true, `"no"`: false, `"no", "took_effect": true`: true} {
		own := throughGateway(t, triumvir.Config{}, func(passage) (int, string) { return 200, `{"state": "stuck", "stuck": ` + stuck + `}` })
		equal(t, must(own.Saga("order").Handle("1").Describe(t.Context())).TookEffect, want)
	}
}

func TestTheFakeRefusesWhatIsNewer(t *testing.T) {
	for path, body := range map[string]string{
		"clock": "{}", "markers": "", "turns/1": "{}",
		"claims/order/heartbeat": `{"number": 1}`, "transactions/1/abort": `{"step": {"took_effect": "why"}}`,
	} {
		request := httptest.NewRequest("POST", "/v1/"+path, strings.NewReader(body))
		fails(t, errorOf(triumvirtest.NewFake(t).RoundTrip(request)), triumvir.ErrRefused, "triumvirtest.NewServer")
	}
}

func TestWhatNeedsLevelTwelveIsRefusedClearly(t *testing.T) {
	older := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		if p.Method == "POST" {
			return 404, `{"retry": "no", "code": "TV0012", "detail": "` + p.URL.Path + ` does not exist"}`
		}
		return 400, `{"retry": "no", "code": "TV0012", "detail": "unknown field"}`
	})
	fake := must(triumvir.New(triumvir.Config{Transport: triumvirtest.NewFake(t)}))
	for text, client := range map[string]*triumvir.Client{"feature level 12": older, "triumvirtest.NewServer": fake} {
		ctx, report := t.Context(), client.Saga("report")
		for _, err := range []error{
			report.Schedule(ctx, triumvir.Schedule{Name: "a", Cron: "* * * * *", Overlap: triumvir.OverlapSkip}),
			report.Schedule(ctx, triumvir.Schedule{Name: "a", Cron: "* * * * *", CatchUp: time.Hour}),
			report.PauseSchedule(ctx, "a"), report.ResumeSchedule(ctx, "a"), errorOf(report.Find(ctx, triumvir.Search{})),
		} {
			fails(t, err, triumvir.ErrRefused, text)
		}
	}
}
