module.exports = require('kontiki/testing')
