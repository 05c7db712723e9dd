package tests

import (
	"strings"
	"testing"

	"triumvir.dev/triumvir"
)

func TestSchedules(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		var seen diary
		name := newKind()
		report := w.Saga(name)
		work(t, report, triumvir.Plan{Steps: steps(choosing("write", func(a *Attempt) error {
			var format string
			defer func() { seen.note(a.SagaKey(), format) }()
			return a.Input(&format)
		}))})
		often := triumvir.Schedule{Name: "often", Cron: "* * * * * *", Zone: "Asia/Tokyo", Input: "pdf"}
		ok(t, report.Schedule(w.ctx, often))
		ok(t, report.Schedule(w.ctx, often))
		all := must(report.Schedules(w.ctx))
		equal(t, all, []triumvir.ScheduleDescription{
			{Name: name + "/often", Cron: often.Cron, Zone: often.Zone, Input: []byte(`"pdf"`), NextMillis: all[0].NextMillis, Overlap: triumvir.OverlapAllow},
		})
		equal(t, all[0].NextMillis > 0, true)
		fails(t, report.Schedule(w.ctx, triumvir.Schedule{Name: "wrong", Cron: "often"}), triumvir.ErrRefused, "")
		until(t, "a saga has run", func() bool { return len(seen.all()) > 0 })
		contains(t, seen.all()[0], `^often@\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\+09:00 pdf$`)
		ok(t, report.Unschedule(w.ctx, "often"))
		ok(t, report.Unschedule(w.ctx, "often"))
		equal(t, len(must(report.Schedules(w.ctx))), 0)
		fails(t, report.Unschedule(w.ctx, "../order"), triumvir.ErrRefused, "name has")
	})
}

func TestHistory(t *testing.T) {
	inBothWorlds(t, func(t *testing.T, w world) {
		archive, order, ended := newKind(), w.Saga(newKind()), make(chan triumvir.SagaHistory, 10)
		work(t, w.Saga(archive), triumvir.Plan{Steps: steps(choosing("store", func(a *Attempt) error {
			var history triumvir.SagaHistory
			must(0, a.Input(&history))
			return a.OnCommit(func() { ended <- history })
		}))})
		work(t, order, triumvir.Plan{History: archive, Steps: steps(call("reserve"), choosing("place", func(a *Attempt) error {
			return map[string]error{"undone": triumvir.Refuse("sold out")}[a.SagaKey()]
		}))})
		for _, state := range []string{"done", "undone"} {
			end := w.reaches(must(order.Start(w.ctx, state, 7)), state)
			until(t, "the history is stored", func() bool { return len(ended) > 0 })
			h := <-ended
			equal(t, []string{h.Name, h.State, string(h.Input), string(h.Results["reserve"])}, []string{end.Name, state, "7", `"reserve"`})
			equal(t, strings.Contains(h.Cause, "sold out"), state == "undone")
			equal(t, h.Timeline, end.Timeline)
			equal(t, h.StartedMillis > 0 && h.EndedMillis >= h.StartedMillis && len(h.Timeline) == 2, true)
		}
	})
}
