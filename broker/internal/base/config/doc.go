// Package config reads settings from files, the environment and flags, and
// parses their values. The broker supplies the table of settings.
package config
