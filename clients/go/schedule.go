package triumvir

import (
	"cmp"
	"context"
	"encoding/json"

	"triumvir.dev/triumvir/internal/cluster"
	"triumvir.dev/triumvir/internal/jsontext"
)

// A Schedule starts one saga for each time of a cron expression. Its key is NAME@TIME.
type Schedule struct {
	Name  string
	Cron  string // five fields, or six with the second first
	Zone  string // a name of the IANA database. The default is UTC
	Input any    // it is sent as JSON
}

// A ScheduleDescription is a [Schedule] that the cluster has.
type ScheduleDescription struct {
	Name       string // KIND/NAME
	Cron       string
	Zone       string
	Input      json.RawMessage
	NextMillis int64 `json:"next_millis"` // in Unix time
}

// Schedule stores a schedule in the cluster, or replaces the one with its name. To store the same one again changes
// nothing. It is sent at once, also inside a transaction.
func (s *Saga) Schedule(ctx context.Context, schedule Schedule) error {
	input, err := encodeData("the input", schedule.Input, dataMax)
	if err = cmp.Or(checkWord("a schedule's name", schedule.Name), err); err != nil {
		return err
	}
	body := fields{"cron": jsontext.Must(schedule.Cron), "input": input}
	if schedule.Zone != "" {
		body["zone"] = jsontext.Must(schedule.Zone)
	}
	_, err = s.atSchedules(ctx, &cluster.Exchange{Call: cluster.CallChange, Method: "PUT", Path: "/" + schedule.Name, Body: jsontext.Must(body)})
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
