package fake

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"triumvir.dev/triumvir"
)

const (
	childrenMax = 1000
	depthMax    = 8
	lateChild   = "is late, and cannot be undone because it has passed its pivot. The join goes on when that child ends"
)

// A family links a saga to its parent and its children.
type family struct {
	parent     *saga
	origin     visit // of the parent, which has started it
	depth      int
	isJoined   bool
	isRecalled bool // whether the parent wants it undone
	children   []*saga
}

func (s *saga) parentName() string {
	if s.parent == nil {
		return ""
	}
	return s.parent.name
}

// isFinal reports whether nothing will undo it any more, not even its parent.
func (s *saga) isFinal() bool {
	return s.hasPivot || s.isThrough() && !s.isRecalled && (s.parent == nil || s.parent.isFinal())
}

// keptChildren leaves out those that nothing needs after a pivot.
func (s *saga) keptChildren() []*saga {
	hasJoin := slices.ContainsFunc(s.plan.Steps, func(listed step) bool { return s.kind.step(listed.Name).Children })
	return slices.DeleteFunc(slices.Clone(s.children), func(child *saga) bool {
		return s.hasPivot && child.hasEnded() && (child.isJoined || !hasJoin)
	})
}

func (f *fakeCluster) objectionToChildren(s *saga, end ending) string {
	for _, child := range end.Children {
		if f.named(child.Name) != nil {
			return fmt.Sprintf("the child %s exists already", child.Name)
		}
	}
	if len(end.Children) > 0 && (s.depth >= depthMax || len(s.keptChildren())+len(end.Children) > childrenMax) {
		return fmt.Sprintf("a saga has at most %d children, and at most %d ancestors", childrenMax, depthMax)
	}
	return ""
}

func (f *fakeCluster) startChildren(s *saga, end ending) {
	if len(end.Children) > 0 {
		s.children = s.keptChildren()
	}
	for _, wanted := range end.Children {
		child := f.start(wanted.Name, fakeStart{Input: wanted.Input})
		child.family = family{parent: s, origin: s.current(), depth: s.depth + 1}
		s.children = append(s.children, child)
	}
}

// recall reports whether that is new to the child.
func (s *saga) recall() bool {
	if s.isRecalled || s.hasEnded() {
		return false
	}
	s.isRecalled, s.cause = true, cmp.Or(s.cause, "its parent "+s.parent.name+" has undone it")
	return true
}

// owed returns the children that must be undone before the next compensation.
func (s *saga) owed() []*saga {
	undoing := s.current()
	return slices.DeleteFunc(slices.Clone(s.children), func(child *saga) bool {
		return child.origin.at != undoing.at || child.origin.number != undoing.number || child.state == "undone"
	})
}

// recallChildren makes it stuck if only children are left that cannot be undone.
func (s *saga) recallChildren() (waits, hasRecalled bool) {
	owed := s.owed()
	for _, child := range owed {
		waits, hasRecalled = waits || !child.hasEnded() && !child.hasPivot, child.recall() || hasRecalled
	}
	if len(owed) > 0 && !waits {
		s.stuck = "its child " + owed[len(owed)-1].name + " cannot be undone: it has passed its pivot"
	}
	return waits, hasRecalled
}

func (s *saga) join(join step, hasRunOut bool, now int64) (hasMoved bool) {
	results, waits, size := []json.RawMessage{}, false, 0
	var runsOn *saga
	s.obstacle = ""
	for _, child := range s.children {
		switch {
		case child.isJoined:
		case child.state == "undone" && join.Otherwise == nil:
			s.refuse("its child "+child.name+" was undone: "+child.cause, now)
			return true
		case child.state == "undone":
			results = append(results, join.Otherwise)
		case child.state == "done" || child.isThrough() && !child.isRecalled:
			result := child.visits[len(child.visits)-1].result
			results, size = append(results, result), size+len(result)
		case hasRunOut && join.Otherwise == nil:
			s.refuse(join.Name+" has not ended in time", now)
			return true
		case hasRunOut && child.hasPivot:
			runsOn = child
		default:
			waits, hasMoved = true, hasRunOut && child.recall() || hasMoved
		}
	}
	switch {
	case waits:
		s.state = "waiting"
		return hasMoved
	case runsOn != nil:
		s.obstacle = "its child " + runsOn.name + " " + lateChild
		return s.rest("stuck")
	case size > dataMax:
		s.halt(fmt.Sprintf("the results of its children have more than %d bytes", dataMax))
	default:
		for _, child := range s.children {
			child.isJoined = true
		}
		s.succeed(ending{Result: encode(results)}, now)
	}
	return true
}

func (s *saga) describeChildren() (all []triumvir.Child) {
	for _, child := range s.children {
		state := "running"
		if child.hasEnded() {
			state = child.state
		} else if child.isThrough() {
			state = "finished"
		}
		all = append(all, triumvir.Child{Name: child.name, Step: s.plan.Steps[child.origin.at].Name, Visit: child.origin.number, State: state})
	}
	return all
}
