package broker

import "testing"

// Metric returns one sample of a broker's metrics.
func Metric(t *testing.T, b *Broker, name, labels string) float64 {
	t.Helper()
	return valueOf(t, scraped(t, b), name, labels)
}

func (b *Broker) FetchedBytes() int64 { return b.data.Stats().FetchedBytes }
