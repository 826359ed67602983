package inproc

import (
	"log/slog"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
)

// OpenManual opens a broker without goroutines or sockets, which works only when the caller
// turns it. adapt has the last word on its settings and environment.
func OpenManual(disk vfs.FS, adapt func(*broker.Config, *broker.Env)) (*broker.Broker, error) {
	config := Config()
	env := broker.Env{
		FS: disk, Manual: true, NewID: randomID, Now: mem.NewClock().Now, Log: slog.New(slog.DiscardHandler),
	}
	adapt(&config, &env)
	return broker.New(config, env)
}
