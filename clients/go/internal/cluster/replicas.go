package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// The HTTP addresses of `triumvir dev`.
	defaultReplicas = "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"
	// By default, the HTTP port of a replica is this far above its gRPC port.
	httpAbove = 100
	// How long the search for the leader avoids a replica that has not answered.
	avoided = 30 * time.Second
)

var addressPattern = regexp.MustCompile(`^(?:http://)?([\w.-]+|\[[\da-fA-F:.]+\]):(\d{1,5})/*$`)

// replicas knows which replica to ask next.
type replicas struct {
	given []string
	// The same with higher ports, if they come from the variable that the command line reads, too.
	above []string
	// An address that was given with http://, if there is one.
	inClearText string

	mu          sync.Mutex
	isAbove     bool
	number      int
	silent      map[string]time.Time
	hasAnswered bool
}

func newReplicas(given []string) (*replicas, error) {
	if len(given) > 0 {
		return parseReplicas(strings.Join(given, ","), false)
	}
	shared := os.Getenv("TRIUMVIR_REPLICAS")
	// Otherwise the default would silently lead to another cluster. The application may use this name for something else.
	if _, err := parseReplicas(os.Getenv("REPLICAS"), false); err == nil && shared == "" {
		return nil, errors.New("triumvir: the variable REPLICAS is not read: set TRIUMVIR_REPLICAS")
	}
	return parseReplicas(cmp.Or(shared, defaultReplicas), shared != "")
}

func parseReplicas(text string, isShared bool) (*replicas, error) {
	r := &replicas{silent: map[string]time.Time{}}
	for address := range strings.SplitSeq(text, ",") {
		match, port := addressPattern.FindStringSubmatch(strings.TrimSpace(address)), 0
		if match != nil {
			port, _ = strconv.Atoi(match[2])
		}
		if port < 1 || port > 65535 {
			return nil, fmt.Errorf("triumvir: replicas: %q: an address is HOST:PORT, such as 127.0.0.1:7501", address)
		}
		if strings.HasPrefix(match[0], "http://") {
			r.inClearText = match[0]
		}
		if address = fmt.Sprintf("%s:%d", match[1], port); slices.Contains(r.given, address) {
			continue
		}
		r.given = append(r.given, address)
		if isShared {
			r.above = append(r.above, fmt.Sprintf("%s:%d", match[1], port+httpAbove))
		}
	}
	return r, nil
}

// overlap reports whether both belong to one cluster.
func (r *replicas) overlap(other *replicas) bool {
	return r == other || slices.ContainsFunc(slices.Concat(r.given, r.above), func(address string) bool {
		return slices.Contains(other.given, address) || slices.Contains(other.above, address)
	})
}

func (r *replicas) all() []string {
	if r.isAbove {
		return r.above
	}
	return r.given
}

func (r *replicas) current() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all()[r.number]
}

func (r *replicas) address(number int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all()[number]
}

// order returns the numbers of all replicas: the current one first, and those that are avoided last.
func (r *replicas) order() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	var good, bad []int
	for step := range r.given {
		if number := (r.number + step) % len(r.given); r.isAvoided(number) {
			bad = append(bad, number)
		} else {
			good = append(good, number)
		}
	}
	return append(good, bad...)
}

func (r *replicas) isAvoided(number int) bool { return time.Since(r.silent[r.all()[number]]) < avoided }

// overtaken avoids a replica whose answer is late, until it comes.
func (r *replicas) overtaken(replica string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.silent[replica] = time.Now()
}

// answered moves on after the answer of a follower: the leader need not forward the next request.
func (r *replicas) answered(replica string, isLeader *bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.hasAnswered {
		r.hasAnswered, r.isAbove = true, !slices.Contains(r.given, replica)
	}
	delete(r.silent, replica)
	all := r.all()
	if isLeader == nil || *isLeader {
		if number := slices.Index(all, replica); number >= 0 && isLeader != nil {
			r.number = number
		}
		return
	}
	for step := range all {
		r.number = (slices.Index(all, replica) + 1 + step) % len(all)
		if !r.isAvoided(r.number) {
			return
		}
	}
}

// failed chooses the replica after this one. Another goroutine may have moved on already.
func (r *replicas) failed(replica string, silence *noAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.number = (slices.Index(r.all(), replica) + 1) % len(r.given)
	if silence == nil {
		return
	}
	r.silent[replica] = time.Now()
	if r.hasAnswered || r.above == nil {
		return
	}
	if silence.wasSent {
		r.isAbove = slices.Contains(r.given, replica) // It may be a gRPC port.
	} else if r.number == 0 {
		r.isAbove = false
	}
}

// isSearching reports whether the addresses may yet turn out to be the gRPC ports.
func (r *replicas) isSearching() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.hasAnswered && r.above != nil
}

// advice says what to check if no replica answers.
func (r *replicas) advice() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hasAnswered {
		return ""
	}
	advice := fmt.Sprintf(". The addresses must be the HTTP ports, by default %d above the gRPC ports", httpAbove)
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy"} {
		if os.Getenv(name) != "" {
			return advice + ". The client reaches them directly, and does not use " + name
		}
	}
	return advice
}
