# For the CLI in docker-compose.yml.
endpoints:
  us: http://region-us:7410
  eu: http://region-eu:7410
  ap: http://region-ap:7410
tokenFile: /run/secrets/admin-token
