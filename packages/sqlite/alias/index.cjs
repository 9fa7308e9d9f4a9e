module.exports = require('kontiki/sqlite')
