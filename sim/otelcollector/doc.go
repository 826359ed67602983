// Package otelcollector tests the brokers' span export against the OTLP receiver
// of the OpenTelemetry collector. It is a module of its own, so that Teralog does
// not depend on the collector.
package otelcollector
