package broker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/internal/text/spelling"
)

// This file reads and writes the setting kafka-listener.

// A listenerOption is one option=value of a KafkaListener. It has a text or a flag.
type listenerOption struct {
	name string

	text  *string
	parse func(string) (string, error)

	flag *bool
	off  *bool // unless nil, it is set by "false", for a flag whose default depends on other options
}

func (l *KafkaListener) options() []listenerOption {
	lower := func(s string) (string, error) { return strings.ToLower(s), nil }
	return []listenerOption{
		{name: "listen", text: &l.Listen, parse: config.Addr},
		{name: "advertise", text: &l.Advertise, parse: config.Addr},
		{name: "tls", flag: &l.TLS},
		{name: "cert", text: &l.Cert, parse: config.Path},
		{name: "key", text: &l.Key, parse: config.Path},
		{name: "client-ca", text: &l.ClientCA, parse: config.Path},
		{name: "client-certs", text: &l.ClientCerts, parse: lower},
		{name: "cert-login", flag: &l.CertLogin, off: &l.NoCertLogin},
		{name: "sasl", text: &l.SASL, parse: lower},
		{name: "anonymous", flag: &l.Anonymous},
		{name: "allow-insecure-auth", flag: &l.AllowInsecureAuth},
	}
}

// set takes a bare flag for true.
func (o listenerOption) set(value string, bare bool) (err error) {
	switch {
	case o.flag != nil && bare:
		*o.flag = true
	case value == "":
		return fmt.Errorf("a value must follow, as %s=VALUE without spaces", o.name)
	case o.flag != nil:
		*o.flag, err = config.Bool(value)
		if o.off != nil {
			*o.off = !*o.flag
		}
	default:
		*o.text, err = o.parse(value)
	}
	return err
}

// setKafkaListeners reads "inside listen=127.0.0.1:9092; outside listen=:9093 tls=true".
func setKafkaListeners(c *Config, s string) error {
	entries, err := config.Entries(s)
	if err != nil {
		return err
	}
	var all []KafkaListener
	for _, e := range entries {
		l := KafkaListener{Name: strings.ToLower(e[0])}
		if !kafkaListenerName.MatchString(l.Name) {
			return fmt.Errorf("%.80q is not a name of up to 64 of a-z 0-9 - _; write a listener like outside listen=:9093 tls=true", e[0])
		}
		if err := l.parse(e[1:]); err != nil {
			return fmt.Errorf("%s: %w", l.Name, err)
		}
		all = append(all, l)
	}
	if err := checkDistinct(all); err != nil {
		return err
	}
	c.KafkaListeners = all
	return nil
}

func (l *KafkaListener) parse(words []string) error {
	options := l.options()
	var names, seen []string
	for _, o := range options {
		names = append(names, o.name)
	}
	for _, word := range words {
		name, value, hasValue := strings.Cut(word, "=")
		i := slices.Index(names, name)
		switch {
		case name == "":
			return fmt.Errorf("write each option as option=VALUE, without spaces")
		case i < 0:
			if near := spelling.Nearest(strings.ToLower(name), names); near != "" {
				return fmt.Errorf("unknown option %q; did you mean %q?", name, near)
			}
			return fmt.Errorf("unknown option %.60q; the options are %s", name, strings.Join(names, ", "))
		case slices.Contains(seen, name):
			return fmt.Errorf("%s is given twice", name)
		}
		if err := options[i].set(value, !hasValue); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		seen = append(seen, name)
	}
	return l.check()
}

func joinKafkaListeners(c *Config) string {
	var all []config.Entry
	for _, l := range c.KafkaListeners {
		e := config.Entry{l.Name}
		for _, o := range l.options() {
			switch {
			case o.off != nil && *o.off:
				e = append(e, o.name+"=false")
			case o.flag != nil && *o.flag:
				e = append(e, o.name+"=true")
			case o.text != nil && *o.text != "":
				e = append(e, o.name+"="+*o.text)
			}
		}
		all = append(all, e)
	}
	return config.JoinEntries(all)
}
