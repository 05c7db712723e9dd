// Long work with a heartbeat: a call encodes a video for longer than its timeout. Its first attempt fails on the way,
// and the second goes on from the last progress that the cluster has stored.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"triumvir.dev/triumvir"
)

func encode(ctx context.Context, a *triumvir.Attempt) (any, error) {
	var parts, first int
	if err := errors.Join(a.Input(&parts), a.Progress(&first)); err != nil {
		return nil, err
	}
	fmt.Println("beginning at part", first)
	for part := first; part < parts; part++ {
		if part == 25 && a.Failures() == 0 {
			return nil, errors.New("the encoder has crashed")
		}
		// Here, encode the part. Some parts are encoded twice, because not every heartbeat is sent.
		time.Sleep(100 * time.Millisecond)
		if err := a.Heartbeat(ctx, part+1); err != nil {
			return nil, err // The saga is cancelled, or another worker goes on with the call.
		}
	}
	return a.SagaKey() + ".mp4", nil
}

func removeParts(_ context.Context, a *triumvir.Attempt) error {
	fmt.Println("removing the parts of", a.SagaKey())
	return nil
}

func main() {
	ctx, video := context.Background(), must(triumvir.New(triumvir.Config{})).Saga("video")
	plan := triumvir.Plan{Steps: []triumvir.AnyStep{
		triumvir.Call{Name: "encode", Do: encode, Undo: removeParts, Timeout: 2 * time.Second},
	}}
	go func() { log.Fatal(video.Work(ctx, plan)) }()

	saga := must(video.Start(ctx, "holiday", 30))
	fmt.Println(must(saga.Wait(ctx)), string(must(saga.Describe(ctx)).Results["encode"]))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
