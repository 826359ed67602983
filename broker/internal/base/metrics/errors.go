package metrics

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
)

// Errors counts a protocol's error codes by API. The zero value is ready, and it is safe for
// concurrent use. Only pairs that have occurred have a series, so callers must pass known APIs.
type Errors struct {
	counts syncmap.Map // errorKey to *mem.Counter
}

type errorKey struct{ api, code string }

// Add counts one error.
func (e *Errors) Add(api, code string) {
	n, ok := e.counts.Load(errorKey{api, code})
	if !ok {
		n, _ = e.counts.LoadOrStore(errorKey{api, code}, new(mem.Counter))
	}
	n.(*mem.Counter).Add(1)
}

// Write writes a counter with the labels api and code.
func (e *Errors) Write(w *Writer, name, help string) {
	var keys []errorKey
	for key := range e.counts.Range {
		keys = append(keys, key.(errorKey))
	}
	slices.SortFunc(keys, func(a, b errorKey) int { return cmp.Or(cmp.Compare(a.api, b.api), cmp.Compare(a.code, b.code)) })
	w.Family(name, Counter, help, "api", "code")
	for _, key := range keys {
		n, _ := e.counts.Load(key)
		w.Sample(float64(n.(*mem.Counter).Load()), key.api, key.code)
	}
}
