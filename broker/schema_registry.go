package broker

import (
	"errors"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
)

// registryFailureShown is how long health reports a failure. Only the console's users cause
// requests, so nothing else would show that the registry is back.
const registryFailureShown = 5 * time.Minute

func (c *Config) registrySettings() schemaregistry.Settings {
	return schemaregistry.Settings{
		URL: c.SchemaRegistry, User: c.SchemaRegistryUser, PasswordFile: c.SchemaRegistryPasswordFile,
		CA: c.SchemaRegistryCA, Cert: c.SchemaRegistryCert, Key: c.SchemaRegistryKey,
	}
}

// checkRegistryFiles skips credentials that only the service can read.
func (c *Config) checkRegistryFiles() error {
	s, files := c.registrySettings(), c.keyFiles()
	if !files.Reaches(s.PasswordFile, s.CA, s.Cert, s.Key) {
		return nil
	}
	return s.CheckFiles(files.ReadFile)
}

// registryService lets the console decode records. A bad file of its settings stops only the decoding.
func (b *Broker) registryService() (service, error) {
	c := &b.config
	if c.SchemaRegistry != "" && b.env.Dial == nil {
		return service{}, errors.New("this broker has no dialer to reach a schema registry")
	}
	if err := c.checkRegistryFiles(); err != nil {
		b.log.Warn("the console cannot use the schema registry", "err", err)
	}
	b.registry = schemaregistry.New(schemaregistry.Config{
		Settings: c.registrySettings(), ReadFile: c.keyFiles().ReadFile, Dialer: b.env.Dial, Patience: console.RegistryPatience,
	})
	return service{
		close: b.registry.Close,
		health: func(r *health.Report) {
			if s := b.registry.Status(); s.Failure != nil && time.Since(s.FailedAt) < registryFailureShown {
				r.Warning("schema_registry_failing", "the console shows framed records as bytes, since "+s.Failure.Error(),
					"curl "+health.Quote(c.SchemaRegistry))
			}
		},
		metrics: func(w *metrics.Writer) {
			s := b.registry.Status()
			w.Family("teralog_schema_registry_fetches_total", metrics.Counter, "Fetches from the schema registry for the console, by outcome.", "outcome")
			w.Sample(float64(s.Fetched), "ok")
			w.Sample(float64(s.Failed), "failed")
		},
	}, nil
}
