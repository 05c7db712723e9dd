package fake

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"time"

	"triumvir.dev/triumvir"
)

// How long the fake holds back an answer for which the client would wait.
const poll = 5 * time.Millisecond

// RoundTrip is for the client.
func (f *fakeCluster) RoundTrip(request *http.Request) (*http.Response, error) {
	var answer document
	var err error
	recorder := httptest.NewRecorder()
	f.locked(func() {
		if answer, err = f.answer(request); err != nil {
			return
		}
		if status, ok := answer["status"].(int); ok {
			recorder.WriteHeader(status)
		}
		err = json.NewEncoder(recorder).Encode(answer)
	})
	if err != nil {
		return nil, err
	}
	isFinal := answer["id"] != nil || answer["stopped"] != nil || answer["state"] == "done" || answer["state"] == "undone"
	if request.URL.Query().Has("wait") && !isFinal {
		time.Sleep(poll)
	}
	return recorder.Result(), nil
}

func (f *fakeCluster) answer(request *http.Request) (document, error) {
	text, _ := io.ReadAll(request.Body) // It is in memory.
	path := strings.Split(request.URL.EscapedPath(), "/")[2:]
	for i := range path {
		path[i], _ = url.PathUnescape(path[i])
	}
	if path[0] == "sagas" && len(path) == 1 {
		return nil, tooNew("Find")
	}
	if path[0] == "sagas" {
		return f.atSaga(request.Method, path[1:], request.URL.Query(), text)
	}
	if path[0] == "schedules" {
		return f.atSchedules(request.Method, path[1:], text)
	}
	if path[0] != "claims" && path[0] != "transactions" {
		return nil, tooNew(request.URL.Path)
	}
	var body struct {
		plan
		Worker, Traceback, Attempt string
		Progress, Number           json.RawMessage
		Parts                      []map[string]json.RawMessage
		Step                       ending
	}
	switch err := json.Unmarshal(text, &body); {
	case err != nil:
		return nil, err
	case body.Number != nil || body.Step.TookEffect != "":
		return nil, tooNew("the fields number and took_effect")
	case path[0] == "claims" && len(path) == 2:
		return f.claim(path[1], body.Worker, body.plan), nil
	case path[0] == "claims" && path[2] == "heartbeat":
		return f.heartbeat(body.Attempt, body.Progress), nil
	case path[0] == "claims":
		return document{"lost": []string{}}, nil
	case len(path) == 1:
		return document{"id": f.newID(), "participants": []any{}}, f.reach(AtBegin)
	case path[2] == "commit":
		return document{"results": document{}}, f.commitStep(path[1], body.Parts, body.Step)
	case f.isCommitted(path[1]):
		return document{"status": http.StatusConflict, "retry": "no"}, nil
	}
	f.abortStep(path[1], body.Step, body.Traceback)
	return document{"outcome": triumvir.Aborted}, nil
}

func tooNew(what string) error {
	return refused("the fake does not know %s, and gets no new features: use triumvirtest.NewServer", what)
}

// encode is for the fake's own values.
func encode(value any) json.RawMessage {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}

func (f *fakeCluster) newID() string {
	f.begun++
	return fmt.Sprintf("00000000-0000-7000-8000-%012x", f.begun)
}
