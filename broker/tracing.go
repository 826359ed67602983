package broker

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/trace"
)

// traceService exports sampled spans of the data path.
func (b *Broker) traceService() (service, error) {
	endpoint, err := trace.ParseEndpoint(b.config.TraceEndpoint)
	if err != nil {
		return service{}, &exitError{exitConfig, fmt.Errorf("trace-endpoint: %w", err)}
	}
	e := trace.NewExporter(trace.Config{Endpoint: endpoint, Rate: b.config.TraceSample, Node: b.config.Node, Now: b.env.Now, Log: b.log})
	b.data.Tracer = e
	return service{run: e.Run, metrics: e.WriteMetrics}, nil
}
