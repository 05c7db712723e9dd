package branch

import "sync"

// Keys keep closed connections in memory, so there is a limit.
const connectionsMax = 1000

// byConnection has what is known about connections, by their keys. It can forget any of them.
type byConnection[T any] struct {
	mu sync.Mutex
	of map[any]T
}

func (c *byConnection[T]) load(key any) (value T, isKnown bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, isKnown = c.of[key]
	return value, isKnown
}

func (c *byConnection[T]) store(key any, value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil || len(c.of) >= connectionsMax {
		c.of = map[any]T{}
	}
	if key != nil {
		c.of[key] = value
	}
}

func (c *byConnection[T]) forget(key any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.of, key)
}
