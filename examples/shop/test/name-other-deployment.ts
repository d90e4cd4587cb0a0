// The mailer reads the name when it is imported, so a test imports this file before it.
process.env.ATOLL_DEPLOYMENT = 'other';
