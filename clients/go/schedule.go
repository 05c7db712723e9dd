package triumvir

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

// An Overlap says what a [Schedule] does with a time that comes while its previous saga is open.
type Overlap string

// The policies for overlap.
const (
	OverlapAllow Overlap = "allow" // the saga starts all the same
	OverlapSkip  Overlap = "skip"  // the time is left out
	OverlapWait  Overlap = "wait"  // the saga starts when the previous one has ended
)

// A Schedule starts one saga for each time of a cron expression. Its key is NAME@TIME.
type Schedule struct {
	Name  string
	Cron  string // five fields, or six with the second first
	Zone  string // a name of the IANA database. The default is UTC
	Input any    // it is sent as JSON

	// Overlap should be OverlapSkip for most jobs. If it is empty, a stored schedule keeps its policy, and a new one allows
	// overlap.
	Overlap Overlap
	// CatchUp leaves out a time whose saga would start later than this, as after an outage. It is at least a second. Zero
	// means no limit, but if Overlap is empty too, a stored schedule keeps its limit.
	CatchUp time.Duration
}

// A ScheduleDescription is a [Schedule] that the cluster has.
type ScheduleDescription struct {
	Name       string // KIND/NAME
	Cron       string
	Zone       string
	Input      json.RawMessage
	NextMillis int64 `json:"next_millis"` // in Unix time

	Overlap       Overlap
	CatchUpMillis int64 `json:"catch_up_millis"`
	Paused        bool
	Last          string // the saga that it has started last, unless it allows overlap
	LeftOutMillis int64  `json:"left_out_millis"` // when it last left out a time, in Unix time
}

// Schedule stores a schedule in the cluster, or replaces the one with its name. To store the same one again changes
// nothing, and a pause stays. It is sent at once, also inside a transaction.
func (s *Saga) Schedule(ctx context.Context, schedule Schedule) error {
	input, err := encodeData("the input", schedule.Input, dataMax)
	if err = cmp.Or(checkWord("a schedule's name", schedule.Name), err); err != nil {
		return err
	}
	body := fields{"cron": jsontext.Must(schedule.Cron), "input": input}
	if schedule.Zone != "" {
		body["zone"] = jsontext.Must(schedule.Zone)
	}
	e := &cluster.Exchange{Call: cluster.CallChange, Method: "PUT", Path: "/" + schedule.Name}
	if schedule.Overlap != "" {
		body["overlap"] = jsontext.Must(schedule.Overlap)
	}
	if schedule.CatchUp != 0 {
		body["catch_up_millis"] = jsontext.Must(schedule.CatchUp.Milliseconds())
	}
	e.Body = jsontext.Must(body)
	_, err = s.atSchedules(ctx, e)
	return err
}

// PauseSchedule keeps a schedule from starting sagas. Those that it has started go on.
func (s *Saga) PauseSchedule(ctx context.Context, name string) error {
	return s.switchSchedule(ctx, name, "/pause")
}

// ResumeSchedule ends a pause. The times that have passed meanwhile are left out.
func (s *Saga) ResumeSchedule(ctx context.Context, name string) error {
	return s.switchSchedule(ctx, name, "/resume")
}

func (s *Saga) switchSchedule(ctx context.Context, name, below string) error {
	err := checkWord("a schedule's name", name)
	if err == nil {
		e := &cluster.Exchange{Call: cluster.CallChange, Method: "POST", Path: "/" + name + below, Body: []byte("{}")}
		_, err = s.atSchedules(ctx, e)
	}
	return err
}

// Unschedule removes a schedule, if it exists. The sagas that it has started go on.
func (s *Saga) Unschedule(ctx context.Context, name string) error {
	err := checkWord("a schedule's name", name)
	if err == nil {
		_, err = s.atSchedules(ctx, &cluster.Exchange{Call: cluster.CallChange, Method: "DELETE", Path: "/" + name})
	}
	return err
}

// Schedules returns the schedules of this kind.
func (s *Saga) Schedules(ctx context.Context) ([]ScheduleDescription, error) {
	return s.atSchedules(ctx, &cluster.Exchange{Call: cluster.CallDescribe, Method: "GET"})
}

// atSchedules gets a path below that of the kind.
func (s *Saga) atSchedules(ctx context.Context, e *cluster.Exchange) ([]ScheduleDescription, error) {
	if err := checkWord("a saga's kind", s.kind); err != nil {
		return nil, err
	}
	e.Path, e.Patience = "/v1/schedules/"+s.kind+e.Path, s.client.link.Patience
	var answer struct{ Schedules []ScheduleDescription }
	err := s.client.fetch(ctx, e, &answer)
	return answer.Schedules, err
}
