package broker

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/storekeys"
	"github.com/teralog/teralog/internal/cli/exitcode"
)

// loadStoreKeys reads store-key-file into keys, with read unless that is nil.
func (c *Config) loadStoreKeys(keys *objstore.Keyring, read func() ([]byte, error)) error {
	if c.StoreKeyFile == "" {
		return nil
	}
	if read == nil {
		read = func() ([]byte, error) { return c.keyFiles().ReadFile("store-key-file", c.StoreKeyFile, true) }
	}
	text, err := read()
	if err != nil {
		return exitcode.With(exitcode.Config, err)
	}
	if err := keys.Load(text); err != nil {
		return exitcode.With(exitcode.Config, fmt.Errorf("store-key-file %s: %w", c.StoreKeyFile, err))
	}
	return nil
}

// ReloadStoreKeys reads store-key-file again, as SIGHUP does. After an error the old keys stay in use.
func (b *Broker) ReloadStoreKeys() error {
	if err := b.config.loadStoreKeys(b.keys, b.env.ReadStoreKeys); err != nil || b.config.StoreKeyFile == "" {
		return err
	}
	b.log.Info("store-key-file loaded", slog.String("ids", fmt.Sprint(b.keys.IDs())))
	b.storeKeys.Changed(b.node.Image())
	return nil
}

// storeKeysService compares the brokers' keys with each other and with what is stored.
func storeKeysService(s *storekeys.Service) service {
	return service{changed: s.Changed, health: s.Health, metrics: s.WriteMetrics, close: s.Close}
}

// decryptObject writes the data of an encrypted object's file to out. The object's name is
// an end of its path, since the store's root is not known.
func decryptObject(out io.Writer, path, keyFile string) error {
	if keyFile == "" {
		return exitcode.With(exitcode.Usage, errors.New("decrypt needs --store-key-file"))
	}
	if objstore.KeyOf(path) == 0 {
		return fmt.Errorf("%s is not encrypted: its name does not end in .enc- and the id of a key", path)
	}
	keys, c := new(objstore.Keyring), Config{StoreKeyFile: keyFile}
	if err := c.loadStoreKeys(keys, nil); err != nil {
		return err
	}
	full, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	file, err := os.Open(full)
	if err != nil {
		return err
	}
	defer file.Close()
	w := &countingWriter{w: out}
	for name, more := filepath.ToSlash(full), true; more; _, name, more = strings.Cut(name, "/") {
		if err := keys.Decrypt(name, w, io.NewSectionReader(file, 0, 1<<62)); w.n > 0 || !errors.Is(err, objstore.ErrAltered) {
			return err
		}
	}
	return fmt.Errorf("%s: %w; its path must end with its whole name in the store", path, objstore.ErrAltered)
}

type countingWriter struct {
	w io.Writer
	n int
}

func (c *countingWriter) Write(p []byte) (int, error) {
	c.n += len(p)
	return c.w.Write(p)
}
