package dedup

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var errMemory error = &wire.Error{
	Code: wire.CodeBusy, RetryAfter: time.Second, Limit: wire.LimitMemory,
	Message: "no memory for the ids of dedup.window; raise the brokers' memory, or shorten the window",
}

// A memory lets all tables of a broker have half of its budget. The rest stays for requests, also those of other topics.
type memory struct{ broker, tables *mem.Budget }

func newMemory(broker *mem.Budget) *memory { return &memory{broker, mem.NewBudget(broker.Max() / 2)} }

// change takes bytes, or gives them back if the number is negative. It reports whether it could.
func (m *memory) change(bytes int64) bool {
	switch {
	case bytes <= 0:
		m.tables.Give(-bytes)
		m.broker.Give(-bytes)
	case !m.tables.TryTake(bytes):
		return false
	case !m.broker.TryTake(bytes):
		m.tables.Give(bytes)
		return false
	}
	return true
}
