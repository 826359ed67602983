package wire

// BackupRequest starts, inspects or schedules backups and restores. Body is a JSON
// object, which docs/reference/protocol.md describes.
//
//wire:api 73 memory=4
//wire:long Body
type BackupRequest struct{ Body string }

// BackupResponse holds the JSON object that responds to a BackupRequest.
//
//wire:long Body
type BackupResponse struct{ Body string }
