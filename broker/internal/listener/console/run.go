package console

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// Start serves ln until stop is called. A failure is logged and leaves the broker running.
func (s *Server) Start(ln net.Listener) (stop func()) {
	conns := &connections{maxData: dataLimit(s.MaxFiles)}
	server := &http.Server{
		Handler:           conns.limit(s),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      progressTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		ConnState:         conns.changed,
		ConnContext:       conns.accept,
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			s.log.Error("the HTTP listener failed", "addr", ln.Addr().String(), "err", err)
		}
	})
	return func() {
		server.Close()
		running.Wait()
	}
}
