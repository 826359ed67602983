package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/teralog/teralog/internal/auth/certdir"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// Cert is the command `teralog cert`.
func Cert(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "cert", []subcommand{
		{"issue|create", "make the key and certificate of a broker or a client", certIssue},
		{"renew", "sign certificates anew", certRenew},
		{"ls|list", "list the CAs and certificates, and when they expire", certList},
		{"check", "make sure that a folder is not older than the files on its host", certCheck},
		{"add-ca", "begin to replace the CA: trust a new one too, and sign with it", certAddCA},
		{"retire-ca", "end the replacement: trust only the new CA", certRetireCA},
	}, args, in, out, notes)
}

const day = 24 * time.Hour

// certFlags are those of a command that works on the directory of cluster init.
type certFlags struct {
	*flags
	dir  string
	days int
}

func newCertFlags(usage string, out io.Writer) *certFlags {
	f := &certFlags{flags: newLocalFlags(usage, out), days: 365}
	f.StringVar(&f.dir, "dir", "", "the directory with the cluster's CA")
	return f
}

func (f *certFlags) addDays() {
	f.IntVar(&f.days, "days", f.days, "how long the certificates are valid")
}

func (f *certFlags) life() time.Duration { return time.Duration(f.days) * day }

func (f *certFlags) runInDir(ctx context.Context, args []string, most int, do func(certdir.Dir, []string) error) error {
	return f.runLocal(ctx, args, 0, most, func(args []string) error {
		switch maxDays := int(certdir.CALifetime / day); {
		case f.dir == "":
			return usageError("--dir is required")
		case strings.HasPrefix(f.dir, "~"):
			return usageError("--dir %q: write the full path, since the shell did not expand it", f.dir)
		case f.days < 1 || f.days > maxDays:
			return usageError("--days must be 1 to %d", maxDays)
		}
		return do(certdir.Dir(f.dir), args)
	})
}

func (f *certFlags) printCerts(all ...certdir.Entry) error {
	t := newTable("FOLDER", "NAME", "HOSTS", "SIGNED BY", "EXPIRES")
	for _, e := range all {
		t.row(cmp.Or(e.Folder, "-"), e.Name, cmp.Or(strings.Join(e.Hosts, ","), "-"), e.Issuer, e.Expires.Format(time.DateOnly))
	}
	return f.print(jsonArray(all), t)
}

// parseHosts reads the value of --hosts.
func parseHosts(s string) ([]string, error) {
	hosts := strings.FieldsFunc(textfile.Unquote(s), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(hosts) == 0 {
		return nil, usageError("--hosts needs names or addresses, separated by commas")
	}
	for i, host := range hosts {
		var err error
		if hosts[i], err = certdir.ParseHost(host); err != nil {
			return nil, usageError("--hosts: %w", err)
		}
	}
	return hosts, nil
}

func certIssue(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newCertFlags(`Usage: teralog cert issue --dir DIR (--node N --hosts LIST | --user NAME) [flags]

Writes tls.key, tls.crt and ca.crt to a new folder of DIR. It overwrites nothing.

  teralog cert issue --dir cluster --node 4 --hosts d.example,10.0.0.4
  teralog cert issue --dir cluster --user shop
`, out)
	node := f.Int("node", 0, "the number of a broker")
	hosts := f.String("hosts", "", "the names and addresses at which that broker is reached")
	user := f.String("user", "", "the user that a client logs in as")
	f.addDays()
	return f.runInDir(ctx, args, 0, func(dir certdir.Dir, _ []string) (err error) {
		var request certdir.Request
		switch {
		case *user != "" && !f.IsSet("node") && *hosts == "":
			if request, err = certdir.ForClient(*user); err != nil {
				return usageError("%v", err)
			}
		case *user == "" && *node > 0 && *node < 1<<31-1:
			names, err := parseHosts(*hosts)
			if err != nil {
				return err
			}
			request = certdir.ForBroker(wire.NodeID(*node), names...)
		default:
			return usageError("give either --node, from 1, with --hosts, or --user")
		}
		e, err := dir.Issue(request, time.Now(), f.life())
		if err != nil {
			return err
		}
		return f.printCerts(e)
	})
}

func certRenew(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newCertFlags(`Usage: teralog cert renew --dir DIR [FOLDER...] [flags]

Replaces tls.crt in the named folders of DIR, or in all. Names and keys stay.

  teralog cert renew --dir cluster
  teralog cert renew --dir cluster node2 clients/shop
`, out)
	f.addDays()
	return f.runInDir(ctx, args, len(args), func(dir certdir.Dir, folders []string) error {
		for i, folder := range folders {
			folders[i] = filepath.ToSlash(filepath.Clean(folder))
		}
		renewed, err := dir.Renew(folders, time.Now(), f.life())
		if err != nil {
			return err
		}
		fmt.Fprintln(notes, "Copy each tls.crt to its host, and reload the brokers.")
		return f.printCerts(renewed...)
	})
}

func certList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newCertFlags("Usage: teralog cert ls --dir DIR [flags]\n\nLists the CAs and the certificates in DIR.\n", out)
	return f.runInDir(ctx, args, 0, func(dir certdir.Dir, _ []string) error {
		cas, issued, err := dir.List()
		if err != nil {
			return err
		}
		return f.printCerts(append(cas, issued...)...)
	})
}

// maxDeployedBytes is far more than a certificate and its CAs take.
const maxDeployedBytes = 1 << 20

func certCheck(ctx context.Context, args []string, in io.Reader, out, _ io.Writer) error {
	f := newCertFlags(`Usage: teralog cert check --dir DIR FOLDER [flags]

Reads a host's tls.crt and ca.crt from stdin. Exits with 1 if copying the folder there
would undo a renewal or a change of the CA, as happens with an older copy of DIR.

  ssh a cat /etc/teralog/tls.crt /etc/teralog/ca.crt | teralog cert check --dir cluster node1
`, out)
	return f.runInDir(ctx, args, 1, func(dir certdir.Dir, args []string) error {
		if len(args) == 0 || isTerminal(in) {
			return usageError("name a folder, such as node1, and give its host's tls.crt and ca.crt on stdin")
		}
		deployed, err := io.ReadAll(io.LimitReader(interruptible(ctx, in), maxDeployedBytes))
		if err != nil {
			return err
		}
		folder := filepath.ToSlash(filepath.Clean(args[0]))
		differs, err := dir.Compare(folder, deployed, time.Now())
		if errors.Is(err, certdir.ErrNotDeployed) {
			return usageError("stdin: %w", err)
		} else if err != nil {
			return err
		}
		text := "the host has the certificates in %s"
		if differs {
			text = "%s is newer than the certificates of the host"
		}
		return f.report(map[string]any{"folder": folder, "changed": differs}, text, printable(folder))
	})
}

func certAddCA(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newCertFlags(`Usage: teralog cert add-ca --dir DIR [flags]

Makes a new CA, which signs from now on, and adds it to every ca.crt in DIR.
Repeating the command makes no further one.
`, out)
	return f.runInDir(ctx, args, 0, func(dir certdir.Dir, _ []string) error {
		ca, err := dir.AddCA(time.Now())
		if err != nil {
			return err
		}
		fmt.Fprintln(notes, "Give ca.crt to every broker, client and mirror before you issue or renew a certificate.")
		return f.printCerts(ca)
	})
}

func certRetireCA(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newCertFlags(`Usage: teralog cert retire-ca --dir DIR [flags]

Removes the old CA from every ca.crt in DIR. It refuses while a certificate there needs it.
`, out)
	return f.runInDir(ctx, args, 0, func(dir certdir.Dir, _ []string) error {
		ca, err := dir.RetireCA()
		if err != nil {
			return err
		}
		fmt.Fprintln(notes, "Give ca.crt to every broker, client and mirror once all of them use their renewed certificates.")
		return f.printCerts(ca)
	})
}
