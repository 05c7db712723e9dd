package fake

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"
	_ "time/tzdata" // A cluster knows all zones, whatever this machine has.

	"triumvir.dev/triumvir"
)

func (f *Fake) Fire(kind, schedule string) *triumvir.SagaHandle {
	f.t.Helper()
	var key string
	f.locked(func() {
		if stored, isKnown := f.kind(kind).schedules[schedule]; isKnown {
			zone, _ := time.LoadLocation(stored.Zone) // It is checked.
			key = schedule + "@" + time.UnixMilli(f.now).In(zone).Format("2006-01-02T15:04:05-07:00")
			if f.named(kind+"/"+key) == nil {
				f.start(kind+"/"+key, fakeStart{Input: stored.Input})
			}
		}
	})
	if key == "" {
		f.t.Fatalf("triumvirtest: there is no schedule %s/%s", kind, schedule)
	}
	return f.client.Saga(kind).Handle(key)
}

// atSchedules answers the requests below /v1/schedules.
func (f *fakeCluster) atSchedules(method string, path []string, body []byte) (document, error) {
	stored := f.kind(path[0]).schedules
	switch method {
	case "POST":
		return nil, tooNew("the pause of a schedule")
	case "PUT":
		var given map[string]json.RawMessage
		if json.Unmarshal(body, &given) == nil && (given["overlap"] != nil || given["catch_up_millis"] != nil) {
			return nil, tooNew("Overlap and CatchUp")
		}
		var schedule triumvir.ScheduleDescription
		_ = json.Unmarshal(body, &schedule) // It is the client's.
		schedule.Name, schedule.Zone = path[0]+"/"+path[1], cmp.Or(schedule.Zone, "UTC")
		if _, err := time.LoadLocation(schedule.Zone); err != nil {
			return nil, refused("%v", err)
		}
		stored[path[1]] = schedule
	case "DELETE":
		delete(stored, path[1])
	}
	all := []triumvir.ScheduleDescription{}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		all = append(all, stored[name])
	}
	return document{"schedules": all}, nil
}
