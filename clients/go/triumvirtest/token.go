package triumvirtest

import (
	"os"
	"sync"
)

const tokenVariable = "TRIUMVIR_TOKEN_FILE"

var hidden struct {
	sync.Mutex
	value    string
	clusters int
}

// hideToken unsets the variable until all that have called it have called its result, too.
func hideToken() (show func()) {
	hidden.Lock()
	defer hidden.Unlock()
	if hidden.clusters++; os.Getenv(tokenVariable) != "" {
		hidden.value = os.Getenv(tokenVariable)
	}
	os.Unsetenv(tokenVariable)
	return sync.OnceFunc(func() {
		hidden.Lock()
		defer hidden.Unlock()
		if hidden.clusters--; hidden.clusters == 0 && hidden.value != "" {
			os.Setenv(tokenVariable, hidden.value)
			hidden.value = ""
		}
	})
}
