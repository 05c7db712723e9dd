package triumvirtest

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
	if request.URL.Query().Has("wait") && answer["id"] == nil && answer["state"] != "done" && answer["state"] != "undone" {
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
	if path[0] == "sagas" {
		return f.atSaga(request.Method, path[1:], request.URL.Query().Has("wait"), text)
	}
	var body struct {
		plan
		Worker, Traceback string
		Parts             []map[string]json.RawMessage
		Step              ending
	}
	switch err := json.Unmarshal(text, &body); {
	case err != nil:
		return nil, err
	case path[0] == "claims" && len(path) == 2:
		return f.claim(path[1], body.Worker, body.plan), nil
	case path[0] == "claims":
		return document{"lost": []string{}}, nil
	case len(path) == 1:
		return document{"id": f.newID(), "participants": []any{}}, f.reach(AtBegin)
	case path[2] == "commit":
		err := f.commit(path[1], body.Parts)
		if s := f.attempted(path[1]); s != nil && f.outcomes[path[1]] == triumvir.Committed {
			s.succeed(body.Step.Result, f.now)
			s.attempt = ""
		}
		return document{"results": document{}}, err
	case f.outcomes[path[1]] == triumvir.Committed:
		return document{"status": http.StatusConflict, "retry": "no"}, nil
	}
	f.abort(path[1])
	if s := f.attempted(path[1]); s != nil {
		s.fail(body.Step, body.Traceback, f.now)
		s.attempt = ""
	}
	return document{"outcome": triumvir.Aborted}, nil
}

func (f *fakeCluster) newID() string {
	f.begun++
	return fmt.Sprintf("00000000-0000-7000-8000-%012x", f.begun)
}
