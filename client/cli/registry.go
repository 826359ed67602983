package cli

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

const (
	registryFlag     = "schema-registry"
	maxWarnedReasons = 20
)

// addRegistryFlags adds the flags that say how to reach a schema registry. A profile can store each of them.
func (f *flags) addRegistryFlags() {
	s := &f.registry
	f.StringVar(&s.URL, registryFlag, "", "show Avro, Protobuf and JSON Schema records as JSON, with the registry at this `URL`; '' overrides a profile")
	f.StringVar(&s.User, registryFlag+"-user", "", "user to log in as at the registry")
	f.StringVar(&s.PasswordFile, registryFlag+"-password-file", "", "file with the password of --schema-registry-user")
	f.StringVar(&s.CA, registryFlag+"-ca", "", "PEM file of the registry's CAs, instead of the system's")
	f.StringVar(&s.Cert, registryFlag+"-cert", "", "PEM file of a client certificate for the registry")
	f.StringVar(&s.Key, registryFlag+"-key", "", "PEM file of its key")
}

func isRegistryFlag(name string) bool {
	f := flags{Flags: flagset.New("")}
	f.addRegistryFlags()
	return f.Lookup(name) != nil
}

// takesRegistryOf reports whether a profile's registry flags apply. Its login must not go to another registry.
func (f *flags) takesRegistryOf(profile map[string]string) bool {
	return f.Lookup(registryFlag) != nil && (!f.IsSet(registryFlag) || f.registry.URL == profile[registryFlag])
}

// checkRegistryOf keeps a profile from storing a password in a URL, or settings that no command would take.
func checkRegistryOf(profile map[string]string) error {
	f := flags{Flags: flagset.New("")}
	f.addRegistryFlags()
	f.VisitAll(func(g *flag.Flag) { _ = g.Value.Set(profile[g.Name]) }) // a string takes any text
	if err := f.registry.Check(); err != nil {
		return usageError("%w", err)
	}
	return nil
}

// A recordDecoder decodes what a command prints, and warns of what it cannot decode. The zero value decodes nothing.
type recordDecoder struct {
	registry *schemaregistry.Registry
	decoder  *schemaregistry.Decoder
	notes    io.Writer
	warned   map[string]bool
}

// open applies the flags, which must include the profile's by now. It contacts no registry.
func (d *recordDecoder) open(ctx context.Context, f *flags) error {
	s := f.registry
	s.URL = textfile.Unquote(strings.TrimSpace(s.URL))
	files := map[string][]byte{} // CheckFiles fills it; a file may be a pipe, which can be read only once
	read := func(setting, path string, _ bool) ([]byte, error) {
		if text, known := files[path]; known {
			return text, nil
		}
		text, err := textfile.Read(path)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", setting, err)
		}
		files[path] = text
		return text, nil
	}
	if err := s.Check(); err != nil {
		return usageError("%w", err)
	}
	if err := s.CheckFiles(read); err != nil {
		return usageError("%w", err)
	}
	d.registry = schemaregistry.New(schemaregistry.Config{Settings: s, ReadFile: read, Dialer: cmp.Or[wire.Dialer](dialer, &net.Dialer{})})
	d.decoder, d.notes, d.warned = d.registry.Decoder(ctx, schemaregistry.Budget{}), f.notes, map[string]bool{}
	return nil
}

func (d *recordDecoder) close() { d.registry.Close() }

func keyOf(m *client.Message) schemaregistry.Subject {
	return schemaregistry.Subject{Topic: handlertopic.Origin(m.Topic, m.Headers), Key: true}
}

func valueOf(m *client.Message) schemaregistry.Subject {
	return schemaregistry.Subject{Topic: handlertopic.Origin(m.Topic, m.Headers)}
}

// decode warns once of each reason, for the formats that have no place for one.
func (d *recordDecoder) decode(of schemaregistry.Subject, stored []byte) schemaregistry.Result {
	r := d.decoder.Decode(of, stored)
	if r.Err != nil && len(d.warned) < maxWarnedReasons && !d.warned[r.Err.Error()] {
		d.warned[r.Err.Error()] = true
		fmt.Fprintf(d.notes, "warning: some keys or values are not decoded: %s\n", printable(r.Err.Error()))
	}
	return r
}

// shown returns the JSON of framed bytes, and other bytes as they are.
func (d *recordDecoder) shown(of schemaregistry.Subject, stored []byte) []byte {
	if r := d.decode(of, stored); r.JSON != nil {
		return r.JSON
	}
	return stored
}
