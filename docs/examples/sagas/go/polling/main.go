// Polling with "ask again later": a saga submits an export to a provider, and asks until that is ready. Between two
// questions it holds no worker, and has not failed.
package main

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"triumvir.dev/triumvir"
)

// This stands for the provider's API. Its job is ready at the third question.
var questions atomic.Int32

func submitJob(idempotencyKey string) string { return "job-" + idempotencyKey }

func askForJob(job string) (url string, isReady bool) {
	return "https://exports.example/" + job + ".csv", questions.Add(1) >= 3
}

func submit(_ context.Context, a *triumvir.Attempt) (any, error) { return submitJob(a.Key()), nil }

func cancelJob(_ context.Context, a *triumvir.Attempt) error {
	fmt.Println("cancelling the job with the key", a.StepKey())
	return nil
}

func collect(_ context.Context, a *triumvir.Attempt) (any, error) {
	var job string
	if err := a.ResultOf("submit", &job); err != nil {
		return nil, err
	}
	url, isReady := askForJob(job)
	if !isReady {
		fmt.Println("not ready")
		return nil, triumvir.Later(200 * time.Millisecond) // A real job would get minutes.
	}
	return url, nil
}

func notify(_ context.Context, a *triumvir.Attempt) (any, error) {
	var url string
	if err := a.ResultOf("collect", &url); err != nil {
		return nil, err
	}
	fmt.Println("ready at", url)
	return nil, nil
}

func main() {
	ctx, export := context.Background(), must(triumvir.New(triumvir.Config{})).Saga("export")
	plan := triumvir.Plan{Steps: []triumvir.AnyStep{
		triumvir.Call{Name: "submit", Do: submit, Undo: cancelJob},
		// After a day, the step is given up, and the job is cancelled.
		triumvir.Call{Name: "collect", Do: collect, Retry: triumvir.Retry{Deadline: 24 * time.Hour}},
		triumvir.Call{Name: "notify", Do: notify},
	}}
	go func() { log.Fatal(export.Work(ctx, plan)) }()

	fmt.Println(must(must(export.Start(ctx, "2026-12", nil)).Wait(ctx)))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
