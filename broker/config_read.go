package broker

import (
	"fmt"
	"io"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/base/host"
	"github.com/teralog/teralog/internal/cli/exitcode"
)

// Set gives the named setting a value. The error for an unknown name or an
// invalid value says what is expected.
func (c *Config) Set(name, value string) error { return c.loader().Set(name, value, "set") }

// Read applies a configuration file of `key = value` lines, up to the first
// error. Values may be quoted. A # at the start of a line or after a space
// begins a comment. name appears in errors.
func (c *Config) Read(name string, r io.Reader) error { return c.loader().Read(name, r) }

// ReadFile applies the configuration file at path; see Read.
func (c *Config) ReadFile(path string) error { return c.loader().ReadFile(path) }

// ReadEnv applies the variables that Key.Env names. environ has the form of
// os.Environ. Other variables are ignored unless they look like a typo.
func (c *Config) ReadEnv(environ []string) error { return c.loader().ReadEnv(environ) }

func (c *Config) loader() (l config.Loader) {
	for _, k := range Keys {
		l = append(l, config.Setting{Name: k.Name, Secret: k.Secret, Bool: k.boolean, Raw: k.raw, Repeated: k.repeated, Set: func(value, source string) error {
			if err := k.set(c, value); err != nil {
				return err
			}
			if c.From == nil {
				c.From = map[string]string{}
			}
			c.From[k.Name] = source
			return nil
		}})
	}
	return l
}

// readServe returns the configuration of `teralog serve ARGS`.
func readServe(args, environ []string) (Config, error) { return readServeAs("", args, environ) }

// readServeAs reads the file as if it were installed at a path, unless that is empty.
func readServeAs(installed string, args, environ []string) (Config, error) {
	c := DefaultConfig()
	l := c.loader()
	flags, err := l.ParseFlags(args)
	if err != nil {
		return c, exitcode.With(exitcode.Usage, fmt.Errorf("%w (teralog serve --help lists the flags)", err))
	}
	if err = l.LoadAs(installed, flags, environ); err == nil {
		c.sizeFor(host.Probe(c.DataDirs))
		err = c.Check()
	}
	if err != nil {
		return c, exitcode.With(exitcode.Config, err)
	}
	return c, nil
}
