package triumvir

import "encoding/json"

// A SagaDescription says where a saga is. Of one that ended long ago, only Name and State are known.
type SagaDescription struct {
	Name     string // KIND/KEY
	State    string // starting, running, waiting, undoing, stuck, done, undone or terminated
	Step     string
	Undo     bool   // whether it goes backwards
	Cause    string // why it is undone, or will be
	Stuck    string // why it needs an operator
	Failures int    // of attempts at the current step
	Error    string // why the last one has failed
	Input    json.RawMessage
	Results  map[string]json.RawMessage
	Signals  map[string]json.RawMessage
	Version  int             // of its plan
	Worker   string          // which runs the current attempt
	Failed   []FailedAttempt // the last ones
	Visit    int             // of the current step, from 1
	Progress json.RawMessage // of that visit
	Parent   string          // KIND/KEY, if it is a child
	Finished bool            // whether it is a child that has done its steps, and only waits for its parent
	Queued   []QueuedSignal  // which no wait has taken
	Children []Child
	Timeline []SagaEvent

	// TookEffect says that the step at which the saga is stuck has had its effect. A cancel compensates it.
	TookEffect bool `json:"took_effect"`
	// Cancel says what has become of the last cancel: accepted, uncertain or too-late. It is uncertain while a step runs
	// that cannot be compensated. It is empty without a cancel.
	Cancel string
	// Reached has the later local steps that an attempt may have done without a report.
	Reached []string
	// StartedMillis is the time of its start, in Unix time.
	StartedMillis int64 `json:"started_millis"`
}

// A QueuedSignal is part of a [SagaDescription].
type QueuedSignal struct {
	Name  string
	Value json.RawMessage
}

// A Child is part of a [SagaDescription].
type Child struct {
	Name  string // KIND/KEY
	Step  string // which has started it
	Visit int    // of that step
	State string // running, finished, done, undone or terminated
}

// A SagaEvent is the end of a visit, or of its compensation.
type SagaEvent struct {
	Step     string `json:"step"`
	Visit    int    `json:"visit"`
	Kind     string `json:"kind"`      // done, refused, given-up or undone
	AtMillis int64  `json:"at_millis"` // in Unix time
}

// A FailedAttempt is part of a [SagaDescription]. Worker, BeganMillis and Traceback are zero if they are not known.
type FailedAttempt struct {
	Step        string
	Undo        bool
	Number      int
	Worker      string
	Transaction string // its id
	BeganMillis int64  `json:"began_millis"` // in Unix time
	EndedMillis int64  `json:"ended_millis"`
	Error       string
	Traceback   string
}

// A SagaHistory is the input of a saga whose kind is the History of a [Plan]. It describes a saga that has ended.
type SagaHistory struct {
	Name          string                     `json:"name"`  // KIND/KEY
	State         string                     `json:"state"` // done, undone or terminated
	Cause         string                     `json:"cause"`
	Parent        string                     `json:"parent"`
	StartedMillis int64                      `json:"started_millis"` // in Unix time
	EndedMillis   int64                      `json:"ended_millis"`
	Input         json.RawMessage            `json:"input"`
	Results       map[string]json.RawMessage `json:"results"`  // the latest of each step
	Timeline      []SagaEvent                `json:"timeline"` // the last 100 events
}
