package console

import (
	"net/http"

	"github.com/teralog/teralog/wire/rpc/transport"
)

// A gatedWriter holds a response back until the audit events of its request are durable,
// and replaces it by an error if they cannot be.
type gatedWriter struct {
	http.ResponseWriter
	gate  transport.Gate
	begun bool
}

func (w *gatedWriter) WriteHeader(status int) {
	if w.wait() == nil {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	if err := w.wait(); err != nil {
		return 0, err
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *gatedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *gatedWriter) wait() error {
	err := w.gate.Wait()
	if err != nil && !w.begun {
		clear(w.Header()) // they may describe the records
		setSecurityHeaders(w.Header())
		writeError(w.ResponseWriter, err)
	}
	w.begun = true
	return err
}
