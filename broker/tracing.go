package broker

import (
	"fmt"
	"net/http"

	"github.com/teralog/teralog/broker/internal/trace"
)

// traceService exports sampled spans of the data path.
func (b *Broker) traceService() (service, error) {
	endpoint, err := trace.ParseEndpoint(b.config.TraceEndpoint)
	if err != nil {
		return service{}, &exitError{exitConfig, fmt.Errorf("trace-endpoint: %w", err)}
	}
	headers, err := b.config.traceHeaders()
	if err != nil {
		return service{}, &exitError{exitConfig, err}
	}
	e := trace.NewExporter(trace.Config{Endpoint: endpoint, Headers: headers, Rate: b.config.TraceSample, Node: b.config.Node, Now: b.env.Now, Log: b.log})
	b.data.Tracer = e
	return service{run: e.Run, metrics: e.WriteMetrics}, nil
}

func (c *Config) traceHeaders() (http.Header, error) {
	if c.TraceHeadersFile == "" {
		return nil, nil
	}
	text, err := c.keyFiles().ReadFile("trace-headers-file", c.TraceHeadersFile, false)
	if err != nil {
		return nil, err
	}
	headers, err := trace.ParseHeaders(text)
	if err != nil {
		return nil, fmt.Errorf("trace-headers-file %s: %w", c.TraceHeadersFile, err)
	}
	return headers, nil
}
