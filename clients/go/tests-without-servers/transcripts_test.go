package tests

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"triumvir.dev/triumvir"
)

// Runs the transcripts of workers that all packages share. The file explains itself.

type exchange struct {
	Request, Answer string
	Has             any
	Optional        bool
}

type transcript struct {
	Name      string
	Functions map[string][][]any
	Exchanges []exchange

	t        *testing.T
	mu       sync.Mutex
	next     int            // the index of the exchange that is due
	happened []exchange     // with their whole bodies
	texts    map[string]any // of $A, $B and $C
	ran      []string
}

func matches(pattern, value any, texts map[string]any) bool {
	switch pattern := pattern.(type) {
	case map[string]any:
		object, isSame := value.(map[string]any)
		for name, want := range pattern {
			got, has := object[name]
			isSame = isSame && has != (want == "$absent") && (!has || matches(want, got, texts))
		}
		return isSame
	case []any:
		list, isList := value.([]any)
		return isList && slices.EqualFunc(pattern, list, func(want, got any) bool { return matches(want, got, texts) })
	case string:
		text, _ := value.(string)
		if end, isOpen := strings.CutPrefix(pattern, "*"); isOpen {
			return text != "" && strings.HasSuffix(text, end)
		}
		if strings.HasPrefix(pattern, "$") {
			if texts[pattern] == nil && !slices.Contains(slices.Collect(maps.Values(texts)), value) {
				texts[pattern] = text
			}
			return text != "" && texts[pattern] == text
		}
	}
	return pattern == value
}

// answer returns the name of the answer to a request.
func (c *transcript) answer(kind string, body map[string]any) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for skipped, e := range c.Exchanges[c.next:] {
		if texts := maps.Clone(c.texts); e.Request == kind && matches(e.Has, body, texts) {
			e.Has = body
			c.next, c.texts, c.happened = c.next+skipped+1, texts, append(c.happened, e)
			return e.Answer
		} else if !e.Optional {
			break
		}
	}
	for _, e := range slices.Backward(c.happened) {
		if e.Request == kind && reflect.DeepEqual(e.Has, body) {
			return e.Answer
		}
	}
	usual := map[string]string{"claim": "no-work", "renew": "renewed", "heartbeat": "alive"}[kind]
	if usual == "" || body["progress"] != nil {
		c.t.Errorf("got %s %v, want %v", kind, body, c.Exchanges[c.next:])
		return "too-large"
	}
	return usual
}

func (c *transcript) await(count int) {
	until(c.t, "the exchanges have happened", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.next >= count || c.t.Failed()
	})
}

func (c *transcript) function(name string) func(Context, *Attempt) (any, error) {
	return func(ctx Context, a *Attempt) (result any, err error) {
		c.mu.Lock()
		c.ran = append(c.ran, name)
		c.mu.Unlock()
		for _, action := range c.Functions[name] {
			if result, err = c.act(ctx, a, append(action, nil, nil)); result != nil || err != nil {
				break
			}
		}
		return result, err
	}
}

func (c *transcript) act(ctx Context, a *Attempt, action []any) (any, error) {
	switch number, _ := action[1].(float64); action[0] {
	case "return":
		return action[1], nil
	case "return-letters":
		return strings.Repeat("x", int(number)), nil
	case "echo":
		var input, progress any
		return map[string]any{"key": a.Key(), "input": &input, "progress": &progress}, cmp.Or(a.Input(&input), a.Progress(&progress))
	case "refuse":
		return nil, triumvir.Refuse(action[1].(string))
	case "raise":
		return nil, errOutOfStock
	case "later":
		return nil, triumvir.LaterWith(time.Duration(number)*time.Millisecond, action[2])
	case "heartbeat":
		return nil, a.Heartbeat(ctx, action[1])
	case "heartbeat-and-go-on":
		_ = a.Heartbeat(ctx, action[1])
	case "until-stopped":
		return nil, beating(ctx, a, nil, time.Hour)
	case "sleep":
		time.Sleep(time.Duration(number) * time.Millisecond)
	case "await":
		c.await(int(number))
	default:
		c.t.Error("unknown action", action)
	}
	return nil, nil
}

func (c *transcript) play(t *testing.T, answers map[string]scriptedAnswer) {
	t.Parallel()
	c.t, c.texts = t, map[string]any{}
	order := throughGateway(t, triumvir.Config{}, func(p passage) (int, string) {
		var body map[string]any
		if json.Unmarshal(p.body, &body) != nil {
			return 0, "" // A process of another test may look for the peer that had this port before.
		}
		if p.call == "commit" || p.call == "abort" {
			body["id"] = strings.Split(p.URL.Path, "/")[3]
		}
		name := c.answer(strings.Replace(p.call, "order", "claim", 1), body)
		if name == "no-work" {
			time.Sleep(50 * time.Millisecond)
		}
		return answers[name].Status, string(must(json.Marshal(answers[name].Body)))
	}).Saga("order")
	refund := func(ctx Context, a *Attempt) error { return errorOf(c.function("refund")(ctx, a)) }
	stop := work(t, order, triumvir.Plan{Concurrency: 1, Lease: 2 * time.Second, Steps: steps(
		triumvir.Call{Name: "charge", Do: c.function("charge"), Undo: refund}, triumvir.Call{Name: "ship", Do: c.function("ship")})})
	c.await(len(c.Exchanges))
	stop()
	equal(t, slices.Sorted(slices.Values(c.ran)), slices.Sorted(maps.Keys(c.Functions)))
}

func TestTheSharedTranscripts(t *testing.T) {
	var shared struct {
		Answers map[string]scriptedAnswer
		Cases   []*transcript
	}
	text := strings.ReplaceAll(string(must(os.ReadFile("../../workers.json"))), "$ID", "00000000-0001-7000-8000-00000000000")
	ok(t, json.Unmarshal([]byte(text), &shared))
	equal(t, len(shared.Cases) > 0, true)
	for _, c := range shared.Cases {
		t.Run(c.Name, func(t *testing.T) { c.play(t, shared.Answers) })
	}
}
