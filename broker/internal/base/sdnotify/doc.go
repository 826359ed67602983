// Package sdnotify reports readiness and liveness to systemd; see sd_notify(3).
package sdnotify
