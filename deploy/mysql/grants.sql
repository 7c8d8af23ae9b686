-- The user of `storage "mysql"`. Change the password, then: mysql -u root -p < grants.sql
-- Add REQUIRE SSL after the password if the nodes set tls_ca_file.
CREATE USER IF NOT EXISTS 'vault'@'%' IDENTIFIED BY 'vault_password';
-- The first node creates the database and its tables. Afterward, CREATE can be revoked.
GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON `vault`.* TO 'vault'@'%';
