package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/teralog/teralog/internal/auth/certdir"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

const (
	maxInitHosts  = 100
	maxInitVoters = 5

	configFile   = "teralog.conf"
	passwordFile = "admin.password"
	profilesFile = "profiles.json"
	adminProfile = "admin"
	// besideConfig begins the path of a file in the folder of a broker's configuration, or of the profiles.
	besideConfig = "$CONFIG_DIR/"
)

// A layout says where the brokers of a new cluster run. A port is that of a machine's first
// broker, and each further one there takes the next; 0 turns an optional listener off.
type layout struct {
	hosts                               []string // by node number - 1
	port, peerPort, httpPort, kafkaPort int
	clientCerts                         bool
	racks                               []string // like hosts, or empty
	dataDirs                            string   // the value of data-dir; empty: the default
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

func sameMachine(a, b string) bool { return a == b || isLoopback(a) && isLoopback(b) }

// among counts the hosts that are the machine of broker i.
func (l *layout) among(hosts []string, i int) (n int) {
	for _, host := range hosts {
		if sameMachine(host, l.hosts[i]) {
			n++
		}
	}
	return n
}

// addr returns where others reach a listener of broker i.
func (l *layout) addr(i, port int) string {
	return net.JoinHostPort(l.hosts[i], strconv.Itoa(port+l.among(l.hosts[:i], i)))
}

// listen binds all interfaces, since a host's name need not be an address of its own.
func (l *layout) listen(i, port int) string {
	if isLoopback(l.hosts[i]) {
		return l.addr(i, port)
	}
	return fmt.Sprint("0.0.0.0:", port+l.among(l.hosts[:i], i))
}

func (l *layout) check() error {
	if len(l.hosts) > maxInitHosts {
		return usageError("--hosts has %d entries; the limit is %d", len(l.hosts), maxInitHosts)
	}
	if len(l.racks) > 0 && len(l.racks) != len(l.hosts) {
		return usageError("--racks has %d entries and --hosts %d; give one rack for each host", len(l.racks), len(l.hosts))
	}
	crowd := 0 // the most brokers on one machine
	for i, host := range l.hosts {
		if crowd = max(crowd, l.among(l.hosts, i)); isLoopback(host) != isLoopback(l.hosts[0]) {
			return usageError("--hosts mixes loopback with other hosts, which could not reach it")
		}
	}
	if l.dataDirs != "" && crowd > 1 {
		return usageError("--data-dirs needs a machine for each broker, since brokers cannot share a directory")
	}
	names, ports := []string{"port", "peer-port", "http-port", "kafka-port"}, []int{l.port, l.peerPort, l.httpPort, l.kafkaPort}
	for i, port := range ports {
		if optional := i >= 2; optional && port == 0 {
			continue
		}
		if port < 1 || port > 65536-crowd {
			return usageError("--%s must be 1 to %d", names[i], 65536-crowd)
		}
		if j := slices.IndexFunc(ports[:i], func(other int) bool { return other != 0 && max(other-port, port-other) < crowd }); j >= 0 {
			return usageError("--%s and --%s must differ by at least %d, the number of brokers on one machine", names[j], names[i], crowd)
		}
	}
	return nil
}

func (l *layout) dataDir(i int) string {
	switch {
	case l.dataDirs != "":
		return l.dataDirs
	case isLoopback(l.hosts[i]):
		return besideConfig + "data"
	case l.among(l.hosts, i) > 1:
		return "/var/lib/teralog/" + certdir.NodeFolder(wire.NodeID(i+1))
	}
	return "/var/lib/teralog"
}

// config returns the configuration of broker i. Its text from the user has passed parseHosts or parseWords.
func (l *layout) config(i int) []byte {
	text := bytes.NewBufferString("# `teralog serve --help` lists every setting. $CONFIG_DIR is the folder of this file.\n\n")
	set := func(key string, value any) { fmt.Fprintf(text, "%s = %v\n", key, value) }
	set("node", i+1)
	set("data-dir", l.dataDir(i))
	if len(l.racks) > 0 {
		set("rack", l.racks[i])
	}

	text.WriteString("\n")
	set("listen", `""`)
	set("tls-listen", l.listen(i, l.port))
	set("tls-advertise", l.addr(i, l.port))
	set("tls-cert", besideConfig+certdir.CertFile)
	set("tls-key", besideConfig+certdir.KeyFile)
	if l.clientCerts {
		set("tls-client-ca", besideConfig+certdir.CAFile)
	}
	set("auth", "scram")
	set("admin-password-file", besideConfig+passwordFile)

	if len(l.hosts) > 1 {
		var peers []string
		for voter := range min(len(l.hosts), maxInitVoters) {
			peers = append(peers, fmt.Sprint(voter+1, "@", l.addr(voter, l.peerPort)))
		}
		text.WriteString("\n")
		set("peers", strings.Join(peers, ","))
		set("peer-listen", l.listen(i, l.peerPort))
		set("peer-advertise", l.addr(i, l.peerPort))
		set("peer-ca", besideConfig+certdir.CAFile)
	}
	if l.httpPort != 0 {
		text.WriteString("\n")
		set("http", l.listen(i, l.httpPort))
		set("http-tls", true)
	}
	if l.kafkaPort != 0 {
		text.WriteString("\n")
		set("kafka-listen", l.listen(i, l.kafkaPort))
		set("kafka-advertise", l.addr(i, l.kafkaPort))
		set("kafka-tls", true)
	}
	return text.Bytes()
}

// parseWords reads a list whose entries need no quotes in a configuration.
func parseWords(flag, s string) (words []string, _ error) {
	if s = strings.TrimSpace(textfile.Unquote(s)); s == "" {
		return nil, nil
	}
	for word := range strings.SplitSeq(s, ",") {
		word = strings.TrimSpace(word)
		special := func(r rune) bool {
			return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-+:@", r)
		}
		if word == "" || strings.ContainsFunc(word, special) {
			return nil, usageError("--%s: %.60q is empty, or has more than letters, digits and / . _ - + : @", flag, word)
		}
		words = append(words, word)
	}
	return words, nil
}

// parseDataDirs returns the value of data-dir. The paths are those of a Linux host, on any system.
func parseDataDirs(s string) (string, error) {
	dirs, err := parseWords("data-dirs", s)
	for i, dir := range dirs {
		if !strings.HasPrefix(dir, "/") || slices.Contains(dirs[:i], dir) {
			return "", usageError("--data-dirs: %.60q is not a full path, or is given twice", dir)
		}
	}
	return strings.Join(dirs, ","), err
}

// An initBroker is a row of the output of cluster init.
type initBroker struct {
	Node    wire.NodeID `json:"node"`
	Address string      `json:"address"`
	Config  string      `json:"config"`
}

// write fills an empty directory, whose path is absolute.
func (l *layout) write(dir certdir.Dir, life time.Duration) (brokers []initBroker, _ error) {
	now, password := time.Now(), []byte(rand.Text()+"\n")
	if err := dir.Create(now); err != nil {
		return nil, err
	}
	var servers []string
	for i, host := range l.hosts {
		node := wire.NodeID(i + 1)
		e, err := dir.Issue(certdir.ForBroker(node, host), now, life)
		if err != nil {
			return nil, err
		}
		b := initBroker{node, l.addr(i, l.port), dir.Path(e.Folder, configFile)}
		if err := cmp.Or(certdir.WriteNew(b.Config, l.config(i)), certdir.WriteNew(dir.Path(e.Folder, passwordFile), password)); err != nil {
			return nil, err
		}
		brokers, servers = append(brokers, b), append(servers, b.Address)
	}
	connection := map[string]string{
		"servers": strings.Join(servers, ","), "tls-ca": besideConfig + certdir.CAFile, "auth-user": "admin", "auth-password-file": besideConfig + passwordFile,
	}
	if l.clientCerts {
		request, _ := certdir.ForClient("admin") // the name is valid
		e, err := dir.Issue(request, now, life)
		if err != nil {
			return nil, err
		}
		connection["tls-cert"], connection["tls-key"] = besideConfig+e.Folder+"/"+certdir.CertFile, besideConfig+e.Folder+"/"+certdir.KeyFile
	}
	profiles := profileFile{Current: adminProfile, Profiles: map[string]map[string]string{adminProfile: connection}, path: dir.Path(profilesFile)}
	return brokers, cmp.Or(certdir.WriteNew(dir.Path(passwordFile), password), profiles.save())
}

func clusterInit(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newCertFlags(`Usage: teralog cluster init --dir DIR --hosts LIST [flags]

Writes what a new cluster with TLS and logins needs to an empty directory: a CA, a
folder for each broker, the password of the user admin, and a client profile.
It starts nothing. Brokers on one machine get consecutive ports.

  teralog cluster init --dir cluster --hosts a.example,b.example,c.example
  teralog cluster init --dir cluster --hosts a,b,c --racks r1,r2,r3 --data-dirs /disk1/teralog,/disk2/teralog
  teralog cluster init --dir trial --hosts localhost,localhost,localhost --port 9443
`, out)
	var l layout
	hosts := f.String("hosts", "", "the name or address of each broker's machine, separated by commas")
	racks := f.String("racks", "", "the rack of each of these machines, in the same order")
	dataDirs := f.String("data-dirs", "", "the data directories of every broker, one for each disk, separated by commas")
	f.IntVar(&l.port, "port", 7443, "port for clients")
	f.IntVar(&l.peerPort, "peer-port", 7401, "port for other brokers")
	f.IntVar(&l.httpPort, "http-port", 7480, "port for the console and the metrics, over HTTPS; 0: none")
	f.IntVar(&l.kafkaPort, "kafka-port", 0, "port for Kafka clients; 0: none")
	f.BoolVar(&l.clientCerts, "client-certs", false, "require a certificate from every client, and issue one for admin")
	f.addDays()
	return f.runInDir(ctx, args, 0, func(certdir.Dir, []string) (err error) {
		if l.hosts, err = parseHosts(*hosts); err != nil {
			return err
		}
		if l.racks, err = parseWords("racks", *racks); err != nil {
			return err
		}
		if l.dataDirs, err = parseDataDirs(*dataDirs); err != nil {
			return err
		}
		path, err := filepath.Abs(f.dir)
		if err = cmp.Or(err, l.check()); err != nil {
			return err
		}
		if isLoopback(l.hosts[0]) && strings.Contains(path, ",") {
			return usageError("the data of a trial goes into %q, and the path of a data directory cannot have a comma", path)
		}
		dir := certdir.Dir(path)
		brokers, err := l.write(dir, f.life())
		if err != nil {
			return err
		}
		t := newTable("NODE", "ADDRESS", "CONFIGURATION")
		for _, b := range brokers {
			t.row(b.Node, b.Address, b.Config)
		}
		quoted := "'" + strings.ReplaceAll(dir.Path(profilesFile), "'", `'\''`) + "'"
		fmt.Fprintf(notes, initAdvice, quoted, printable(dir.Path(certdir.KeysFolder)))
		return f.print(map[string]any{"brokers": brokers, "profiles": dir.Path(profilesFile), "ca": dir.Path(certdir.CAFile)}, t)
	})
}

const initAdvice = `Copy each broker's folder to its host, and start it there with
  teralog serve --config FOLDER/teralog.conf
To connect as admin:
  export TERALOG_CLIENT_PROFILES=%s
Keep %s off the hosts: whoever has it can act as any broker or user.
`
