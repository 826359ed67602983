package console

import (
	"cmp"
	"encoding/json"

	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

func (b *Broker) askBackups(q *Query, req backupapi.Request) (body backupapi.Response, _ error) {
	var resp wire.BackupResponse
	if err := b.ask(q, b.Node, req.Message(), &resp); err != nil {
		return body, err
	}
	err := json.Unmarshal([]byte(resp.Body), &body)
	return body, err
}

func (b *Broker) listBackupJobs(q *Query) (any, error) {
	return b.askBackups(q, backupapi.Request{Action: backupapi.Status})
}

// A BackupList is the content of one store.
type BackupList struct {
	URL     string             `json:"url"`
	Backups []backupapi.Backup `json:"backups"` // oldest first
}

// listBackups reads the store of the schedule, or else of the latest successful job. It
// takes no URL, since any site can make a browser send a GET.
func (b *Broker) listBackups(q *Query) (any, error) {
	list := BackupList{Backups: []backupapi.Backup{}}
	status, err := b.askBackups(q, backupapi.Request{Action: backupapi.Status})
	if status.Schedule != nil {
		list.URL = status.Schedule.URL
	}
	for _, job := range status.Jobs {
		if job.State == backupapi.Done && !job.DryRun {
			list.URL = cmp.Or(list.URL, job.URL)
		}
	}
	if list.URL == "" {
		return list, err
	}
	stored, err := b.askBackups(q, backupapi.Request{Action: backupapi.List, URL: list.URL})
	list.Backups = append(list.Backups, stored.Backups...)
	return list, err
}
