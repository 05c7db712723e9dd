// Children with fan-out and a join: an order ships each of its parcels in a saga of its own, in parallel.
// If one parcel is refused, the order is undone, and so are the parcels that already have a label.
package main

import (
	"context"
	"fmt"
	"log"

	"triumvir.dev/triumvir"
)

func buyLabel(_ context.Context, a *triumvir.Attempt) (any, error) {
	var item string
	if err := a.Input(&item); err != nil {
		return nil, err
	}
	if item == "piano" {
		return nil, triumvir.Refuse("a piano is too heavy")
	}
	return "label for " + item, nil // Here, call your carrier with the idempotency key a.Key().
}

func voidLabel(_ context.Context, a *triumvir.Attempt) error {
	log.Println("voiding the label of", a.Saga())
	return nil
}

func main() {
	ctx, client := context.Background(), must(triumvir.New(triumvir.Config{}))
	order, parcel := client.Saga("parcel-order"), client.Saga("parcel")

	split := func(_ context.Context, a *triumvir.Attempt) (any, error) {
		var items []string
		if err := a.Input(&items); err != nil {
			return nil, err
		}
		for i, item := range items {
			if err := a.StartChild(parcel, fmt.Sprint(a.SagaKey(), "-", i), item); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}
	work := func(kind *triumvir.Saga, steps ...triumvir.AnyStep) {
		log.Fatal(kind.Work(ctx, triumvir.Plan{Steps: steps}))
	}
	go work(parcel, triumvir.Call{Name: "label", Do: buyLabel, Undo: voidLabel})
	go work(order, triumvir.Step{Name: "split", Do: split}, triumvir.Join{Name: "labels"})

	shipped := must(order.Start(ctx, "1", []string{"book", "lamp", "mug"}))
	fmt.Println(must(shipped.Wait(ctx)), string(must(shipped.Describe(ctx)).Results["labels"]))
	refused := must(order.Start(ctx, "2", []string{"book", "piano"}))
	fmt.Println(must(refused.Wait(ctx)))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
