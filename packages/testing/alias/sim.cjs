module.exports = require('kontiki/sim')
