-- +goose Up
CREATE TABLE accounts (id TEXT PRIMARY KEY);

-- +goose Down
DROP TABLE accounts;
